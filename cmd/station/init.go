package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/scripts"
)

// scriptsFolder is where init writes the bundled objects, and where serve looks for scripts.
const scriptsFolder = "scripts"

// writeInit writes what is missing, and says what became of the settings and of the scripts.
func writeInit(cmd *cobra.Command, args []string) error {
	stdout, dir := cmd.OutOrStdout(), folderOf(args)
	folder := filepath.Join(dir, scriptsFolder)
	if cli.Is(cmd, "lib") {
		if _, err := os.Stat(folder); err != nil { // a new one would hide the scripts that a station has in its data folder
			return fmt.Errorf("there is no folder %s to write lib into: without --lib, \"station init\" makes one with all bundled scripts", folder)
		}
		return errors.Join(writeBundled(stdout, scripts.Files, "lib", folder))
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	example := config.Example(builtins["storage-tsv"]().Info(), builtins["transport-http"]().Info(), map[string]string{"log_retention": "90d"})
	left := writeOwn(stdout, dir, config.FileName, example, never)
	files := fs.FS(scripts.Files)
	served := filepath.Join(dir, "data", scriptsFolder) // a station has written them there, and may have others by now
	if _, err := os.Stat(served); err == nil {
		files = os.DirFS(served)
	}
	changed, err := writeBundled(stdout, files, ".", folder)
	return errors.Join(left, changed, err)
}

// writeBundled writes those files below root that the scripts folder lacks, and says how many. One of other content is
// left, and an errOtherContent.
func writeBundled(stdout io.Writer, files fs.FS, root, folder string) (left, failed error) {
	count := map[bool]int{} // of files, by whether they were written
	failed = fs.WalkDir(files, root, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		wrote, err := writeFile(folder, filepath.FromSlash(name), text, never)
		if errors.Is(err, errOtherContent) {
			left = errors.Join(left, err)
			return nil
		}
		if err == nil {
			count[wrote]++
		}
		return err
	})
	for wrote, n := range count {
		fmt.Fprintln(stdout, outcome(wrote), cli.Counted(n, "file", "files"), "in", filepath.Join(folder, root))
	}
	return left, failed
}

// folderOf gives the folder that a command is told, or the working directory.
func folderOf(args []string) string { return append(args, ".")[0] }

// never is for files that are never replaced.
func never([]byte) bool { return false }

var errOtherContent = errors.New("has other content and was left as it is")

// outcome says what became of a file.
func outcome(wrote bool) string {
	if wrote {
		return "wrote"
	}
	return "unchanged"
}

// writeOwn writes a file as writeFile does, and says so.
func writeOwn(stdout io.Writer, dir, name string, text []byte, mayReplace func(old []byte) bool) error {
	wrote, err := writeFile(dir, name, text, mayReplace)
	if err == nil {
		fmt.Fprintln(stdout, outcome(wrote), filepath.Join(dir, name))
	}
	return err
}

// writeFile writes a file below dir, wherever links lead, unless it has the text already. One of other content is left
// unless mayReplace allows it.
func writeFile(dir, name string, text []byte, mayReplace func(old []byte) bool) (wrote bool, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, err
	}
	defer root.Close() //nolint:errcheck // the files are closed
	old, err := root.ReadFile(name)
	switch {
	case err == nil && bytes.Equal(old, text):
		return false, nil
	case err == nil && !mayReplace(old):
		return false, fmt.Errorf("%s %w", filepath.Join(dir, name), errOtherContent)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return false, err
	}
	if err := root.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return false, err
	}
	if err := root.WriteFile(name, text, 0o644); err != nil {
		return false, errors.Join(err, root.Remove(name)) // half a script would be served
	}
	return true, nil
}
