//go:build slow || external || soak

// Package releases_test tests that a deployment is atomic, even under load or when stations are killed.
package releases_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { stationtest.Main(m) }

// callers is the number of scripts in a release that use the module and must change together with it.
const callers = 12

// relinked is a script whose source is the same in all releases. It gets a new version only because its modules change.
const relinked = "local outer = require 'outer'\nfunction GET() return { outer.number, outer['get' .. outer.number]() } end"

// release returns the files of release n. Its scripts load with the modules of any release, but they fail or report mismatched numbers if a
// script, module or embedded file comes from a different release. Each release also replaces one object with another.
func release(n int) map[string]string {
	files := map[string]string{
		"lib/inner.lua":                fmt.Sprintf("return { get%d = function() return %[1]d end }", n),
		"lib/outer.lua":                fmt.Sprintf("local inner = require 'inner'\nreturn { get%d = inner.get%[1]d, number = %[1]d }", n),
		"relinked.lua":                 relinked,
		fmt.Sprintf("only/r%d.lua", n): fmt.Sprintf("function GET() return { %d } end", n),
	}
	for i := range callers {
		files[fmt.Sprintf("c%d.lua", i)] = fmt.Sprintf(
			"local outer, text = require 'outer', embed 'n.txt'\nfunction GET() return { %d, outer.get%[1]d(), tonumber(text) } end", n)
		files[fmt.Sprintf("c%d/n.txt", i)] = fmt.Sprint(n)
	}
	return files
}

// lasting returns the objects that are present in every release.
func lasting() []string {
	objects := []string{"relinked"}
	for i := range callers {
		objects = append(objects, fmt.Sprint("c", i))
	}
	return objects
}

func request(n int) apitypes.DeployRequest {
	return apitypes.DeployRequest{Files: release(n), Prune: true, Message: fmt.Sprint(n)}
}

// send sends a request with an optional JSON body and decodes the response. Any status but 200 is an error.
func send(c *http.Client, method, url string, body, response any) error {
	var in io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		in = strings.NewReader(string(text))
	}
	r, err := http.NewRequest(method, url, in)
	if err != nil {
		return err
	}
	resp, err := c.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return errors.Join(fmt.Errorf("%s %s: %s %s", method, url, resp.Status, text), err)
	}
	return json.Unmarshal(text, response)
}

var client = stationtest.OneShotClient()

func deploy(url string, r apitypes.DeployRequest) error {
	return send(client, http.MethodPost, url+"/api/deployments", r, &apitypes.Deployed{})
}

// call calls an object and returns the number of the release that it is running. It returns an error if the call fails or the response
// mixes releases.
func call(c *http.Client, url, object string) (int, error) {
	var numbers []int
	if err := send(c, http.MethodGet, url+"/objects/"+object, nil, &numbers); err != nil {
		return 0, err
	}
	for _, n := range numbers {
		if n != numbers[0] {
			return 0, fmt.Errorf("%s mixes the releases %v", object, numbers)
		}
	}
	return numbers[0], nil
}

// liveRelease returns the release that a station is running. It fails the test unless all sources belong to the newest deployment. It then
// waits until the responses also match that deployment.
func liveRelease(t *testing.T, url string) (n int) {
	t.Helper()
	var tree apitypes.SourceTree
	testenv.Eventually(t, "listing the sources", func() error { return send(client, http.MethodGet, url+"/api/sources", nil, &tree) })
	var list apitypes.DeploymentList
	must(t, send(client, http.MethodGet, url+"/api/deployments", nil, &list))
	last := list.Deployments[0]
	_, err := fmt.Sscan(last.Message, &n)
	must(t, err)
	want, got := release(n), map[string]string{}
	for _, f := range tree.Files {
		got[f.Path] = f.Content
	}
	if last.Unfinished || !maps.Equal(got, want) {
		t.Fatalf("the newest deployment is %+v, but the sources are %q", last, got)
	}
	for _, c := range last.Changes {
		var source apitypes.Source
		err := send(client, http.MethodGet, url+"/api/objects/"+string(c.ObjectID)+"/source", nil, &source)
		if source.Version != c.After {
			t.Fatalf("%s runs version %d (%v), but the deployment created version %d", c.Path, source.Version, err, c.After)
		}
	}
	for _, object := range lasting() {
		testenv.Eventually(t, "calling "+object, func() error {
			got, err := call(client, url, object)
			if err == nil && got != n {
				err = fmt.Errorf("got release %d, want %d", got, n) // the object's home may be another station
			}
			return err
		})
	}
	return n
}

// emptyWorkDir returns a working directory with an empty scripts folder.
func emptyWorkDir(t *testing.T) (work, scripts string) {
	work = t.TempDir()
	scripts = filepath.Join(work, "scripts")
	must(t, os.Mkdir(scripts, 0o755))
	return work, scripts
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
