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

var picture = flag.Bool("picture", false, "take the picture of the console in the README anew")

// TestPicture takes the README's picture of the console, of a shop in which one order in ten fails:
//
//	go test -tags browser ./cmd/station/e2e/browser -run TestPicture -picture
func TestPicture(t *testing.T) {
	const file = "framework/api/console/console.webp"
	if !*picture {
		if info, err := os.Stat(filepath.Join(stationtest.Root, file)); err != nil || info.Size() > 150_000 {
			t.Errorf("the picture is not there, or has more than 150 kB: %v", err)
		}
		return
	}
	work := t.TempDir()
	if err := os.CopyFS(filepath.Join(work, "scripts"), os.DirFS("testdata/picture")); err != nil {
		t.Fatal(err)
	}
	s, c := stationtest.LaunchIn(t, work), stationtest.LoopbackClient()
	items := []string{"tea", "mug", "tea", "kettle", "mug", "tea", "tea", "mug", "kettle", "soap"} // which has no price
	for i := range 60 {
		order := fmt.Sprintf(`{"customer":"%s","item":"%s","count":%d}`, []string{"ann", "bob", "eve"}[i%3], items[i%len(items)], i%3+1)
		if r := stationtest.Send(t, c, http.MethodPost, s.URL+"/objects/shop_orders", order, map[string]string{"Content-Type": "application/json"}); r.Status == 0 {
			t.Fatal(r)
		}
	}
	o := newOperator(t, s.URL)
	do(t, o.ctx, chromedp.EmulateViewport(1280, 800, chromedp.EmulateScale(2)))
	o.open("o/shop_orders")
	o.reads("attempt to")
	o.press("Try it")
	o.reads("Try shows what the call would answer")
	o.choose("Method", "P")
	o.write("Body", `{"customer": "ann", "item": "mug", "count": 2}`)
	o.keys("\r", chromedp.ModifierCtrl)
	o.reads("201 Created")
	shot, err := chromedp.Call(o.ctx, page.CaptureScreenshot, page.CaptureScreenshotParams{Format: page.CaptureScreenshotFormatWebp, Quality: new(int64(80))})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(stationtest.Root, file), shot.Data, 0o644); err != nil { //nolint:gosec // as the other files of the checkout are
		t.Fatal(err)
	}
	s.Shutdown()
}
