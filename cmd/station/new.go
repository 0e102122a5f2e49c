package main

import (
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api"
	"github.com/dbbasic/station/framework/api/console"
	"github.com/dbbasic/station/scripts"
)

// Templates for "station new --site". The placeholders are OBJECT for the ID, FILE for the script's path, and FOLDER
// for the folder of its embedded files.
var (
	//go:embed site.lua
	siteStarter string
	//go:embed site.html
	sitePage string
)

// writeStarter writes the script of a new object and prints the next steps.
func writeStarter(cmd *cobra.Command, args []string) error {
	s, err := scriptsOnDisk(cmd, nil)
	if err != nil {
		return err
	}
	stdout := cmd.OutOrStdout()
	object, below, err := s.Place(args[0])
	if err != nil {
		return err
	}
	site := cli.Is(cmd, "site")
	if site && !api.IsHostName(string(object)) {
		return fmt.Errorf("%s can be no website: choose a name of at most 63 characters without a dot", object)
	}
	if _, err := os.Stat(s.Folder); errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(stdout,
			"made the folder %s, in which a station looks at its next start; \"station init\" writes the bundled objects into it\n",
			s.Folder)
	}
	if err := os.MkdirAll(s.Folder, 0o755); err != nil {
		return err
	}
	text := console.Starter // also uses the placeholder OBJECT
	if site {
		text = siteStarter
		if err := writeTexts(stdout, s.Folder, strings.TrimSuffix(below, ".lua")); err != nil {
			return err
		}
	}
	file := filepath.Join(s.Folder, below)
	text = strings.NewReplacer("OBJECT", string(object), "FILE", file, "FOLDER", strings.TrimSuffix(file, ".lua")).Replace(text)
	if err := writeOwn(stdout, s.Folder, below, []byte(text), never); err != nil {
		return err
	}
	if site {
		address, err := siteAddress(cmd, object)
		fmt.Fprintf(stdout,
			"It is the website %s: open it in a browser while a station runs.\nIts tests run with:\n  station test %s\n", address, file)
		return err
	}
	fmt.Fprintf(stdout,
		"It is the object %s. Call it in a running station:\n  station run %[1]s\n  station run %[1]s POST text=\"Buy milk\"\nand run its tests:\n  station test %s\n",
		object, file)
	return nil
}

// writeTexts writes the files that a new site embeds: its page and any missing library files.
func writeTexts(stdout io.Writer, folder, own string) error {
	if _, err := writeBundled(stdout, scripts.Files, "lib", folder); err != nil { // keep library files that the user has edited
		return err
	}
	return writeOwn(stdout, folder, filepath.Join(own, "page.html"), []byte(sitePage), never)
}
