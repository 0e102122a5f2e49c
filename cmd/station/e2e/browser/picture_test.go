//go:build browser

package browser_test

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

var picture = flag.Bool("picture", false, "regenerate the README's screenshot of the console")

// TestPicture takes the README's screenshot of the console, which shows a shop where one order in ten fails:
//
//	go test -tags browser ./cmd/station/e2e/browser -run TestPicture -picture
func TestPicture(t *testing.T) {
	const file = "framework/api/console/console.webp"
	if !*picture {
		if info, err := os.Stat(filepath.Join(stationtest.Root, file)); err != nil || info.Size() > 150_000 {
			t.Errorf("the screenshot is missing or larger than 150 kB: %v", err)
		}
		return
	}
	work := t.TempDir()
	if err := os.CopyFS(filepath.Join(work, "scripts"), os.DirFS("testdata/picture")); err != nil {
		t.Fatal(err)
	}
	s, c := stationtest.LaunchIn(t, work), stationtest.LoopbackClient()
	items := []string{"tea", "mug", "tea", "kettle", "mug", "tea", "tea", "mug", "kettle", "soap"} // soap has no price
	for i := range 60 {
		order := fmt.Sprintf(`{"customer":"%s","item":"%s","count":%d}`, []string{"ann", "bob", "eve"}[i%3], items[i%len(items)], i%3+1)
		header := map[string]string{"Content-Type": "application/json"}
		if r := stationtest.Send(t, c, http.MethodPost, s.URL+"/objects/shop_orders", order, header); r.Status == 0 {
			t.Fatal(r)
		}
	}
	o := newOperator(t, s.URL)
	do(t, o.ctx, chromedp.EmulateViewport(1280, 800, chromedp.EmulateScale(2)))
	o.open("o/shop_orders")
	o.waitForText("attempt to")
	o.press("Try it")
	o.waitForText("Try previews the response")
	o.choose("Method", "P")
	body := o.write("Body", `{"customer": "ann", "item": "mug", "count": 2}`)
	o.keysOn(body, "\r", chromedp.ModifierCtrl)
	o.waitForText("201 Created")
	params := page.CaptureScreenshotParams{Format: page.CaptureScreenshotFormatWebp, Quality: new(int64(80))}
	shot, err := chromedp.Call(o.ctx, page.CaptureScreenshot, params)
	if err != nil {
		commandFailed(t, err)
	}
	//nolint:gosec // same mode as the other files in the checkout
	if err := os.WriteFile(filepath.Join(stationtest.Root, file), shot.Data, 0o644); err != nil {
		t.Fatal(err)
	}
	s.Shutdown()
}
