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

// scriptsFolder is the folder where init writes the bundled objects and serve looks for scripts.
const scriptsFolder = "scripts"

// writeInit writes the configuration file and the bundled scripts if they are missing, and prints the outcome.
func writeInit(cmd *cobra.Command, args []string) error {
	stdout, dir := cmd.OutOrStdout(), folderOf(args)
	folder := filepath.Join(dir, scriptsFolder)
	if cli.Is(cmd, "lib") {
		// Creating the folder would hide the scripts in a station's data folder.
		if _, err := os.Stat(folder); err != nil {
			return fmt.Errorf("there is no folder %s to write lib into: without --lib, \"station init\" makes one with all bundled scripts",
				folder)
		}
		return errors.Join(writeBundled(stdout, scripts.Files, "lib", folder))
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	example := config.Example(builtins["storage-tsv"]().Info(), builtins["transport-http"]().Info(),
		map[string]string{"log_retention": "90d"})
	left := writeOwn(stdout, dir, config.FileName, example, never)
	files := fs.FS(scripts.Files)
	served := filepath.Join(dir, "data", scriptsFolder) // prefer the scripts that a station has served, which may have changed
	if _, err := os.Stat(served); err == nil {
		files = os.DirFS(served)
	}
	changed, err := writeBundled(stdout, files, ".", folder)
	return errors.Join(left, changed, err)
}

// writeBundled copies the missing files below root into folder, and prints how many it wrote. It leaves files with
// different content unchanged, and reports each as errOtherContent in left.
func writeBundled(stdout io.Writer, files fs.FS, root, folder string) (left, failed error) {
	count := map[bool]int{} // number of files, by whether they were written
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

// folderOf returns the folder argument, or "." if there is none.
func folderOf(args []string) string { return append(args, ".")[0] }

// never is a mayReplace function that always refuses.
func never([]byte) bool { return false }

var errOtherContent = errors.New("has other content and was left as it is")

// outcome describes the result of writeFile.
func outcome(wrote bool) string {
	if wrote {
		return "wrote"
	}
	return "unchanged"
}

// writeOwn calls writeFile and prints the outcome.
func writeOwn(stdout io.Writer, dir, name string, text []byte, mayReplace func(old []byte) bool) error {
	wrote, err := writeFile(dir, name, text, mayReplace)
	if err == nil {
		fmt.Fprintln(stdout, outcome(wrote), filepath.Join(dir, name))
	}
	return err
}

// writeFile writes a file below dir, unless it already contains text. Symbolic links cannot lead outside dir. A file
// with different content is replaced only if mayReplace allows it.
func writeFile(dir, name string, text []byte, mayReplace func(old []byte) bool) (wrote bool, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, err
	}
	defer root.Close() //nolint:errcheck // all files are already closed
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
		return false, errors.Join(err, root.Remove(name)) // a partial script would be served
	}
	return true, nil
}
