//go:build browser

package browser_test

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// operator uses the console on a desk, with the keyboard alone. He knows buttons, links and fields by the names that a screen reader
// says. Whatever the browser reports as an error fails his test.
type operator struct {
	visitor
	url string
}

func newOperator(t *testing.T, url string) operator {
	t.Helper()
	o := operator{newVisitor(t), url}
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))
	var mu sync.Mutex
	var faults []string
	if err := chromedp.Listen(o.ctx, func(event any) {
		fault := ""
		switch event := event.(type) {
		case *runtime.EventExceptionThrown:
			fault = event.ExceptionDetails.Text
			if event.ExceptionDetails.Exception != nil {
				fault += " " + event.ExceptionDetails.Exception.Description
			}
		case *log.EventEntryAdded:
			if event.Entry.Level == log.EntryLevelError && event.Entry.Source != log.EntrySourceNetwork { // that answers can be refused is for the page to show
				fault = event.Entry.Text
			}
		}
		if fault != "" {
			mu.Lock()
			defer mu.Unlock()
			faults = append(faults, fault)
		}
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		for _, fault := range faults {
			t.Errorf("the browser reports: %s", fault)
		}
	})
	return o
}

// open goes to a page of the console, such as "logs".
func (o operator) open(page string) {
	o.t.Helper()
	o.visitor.open(o.url + "/console/" + page)
}

// named gives the focus to the element that has a name, also in the editor's shadow tree, and finds nothing if there is none. Whoever works
// with the keyboard must be able to get there: nothing outside an open dialog takes the focus.
const named = `(name => {
	const all = root => [...root.querySelectorAll("*")].flatMap(e => [e, ...(e.shadowRoot ? all(e.shadowRoot) : [])])
	const takesFocus = e => (e.tabIndex >= 0 || e.contentEditable == "true") && !e.disabled && e.ariaDisabled != "true" && e.checkVisibility()
	return all(document).filter(e => takesFocus(e) && e.computedName == name).find(e => {
		e.focus()
		return e.getRootNode().activeElement == e
	})
})(%s)`

// focus waits until there is a button, a link or a field of this name, and goes there.
func (o operator) focus(name string) {
	o.t.Helper()
	stationtest.Until(o.t, fmt.Sprintf("the page has %q", name), func() bool {
		found, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool]("!!"+fmt.Sprintf(named, strconv.Quote(name))))
		return err == nil && found
	})
}

// press presses Enter on a button or a link.
func (o operator) press(name string) {
	o.t.Helper()
	o.enter(name, fmt.Sprintf(named, strconv.Quote(name)))
}

// enter presses Enter on the element that a script finds and gives the focus.
func (o operator) enter(name, script string) {
	o.t.Helper()
	o.reach(name, script, "click", func() { do(o.t, o.ctx, chromedp.KeyEvent("\r")) })
}

// reach uses keys on the element that a script finds and gives the focus, until the element gets the event that comes of them. What the page
// shows changes by itself: if the element was gone before the keys came, or something else had the focus, reach looks for it again.
func (o operator) reach(name, script, event string, keys func()) {
	o.t.Helper()
	stationtest.Until(o.t, fmt.Sprintf("%q gets a %s", name, event), func() bool {
		found, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](fmt.Sprintf(`(e => {
			isLost = true
			e?.addEventListener(%q, () => (isLost = false), { capture: true, once: true })
			return !!e
		})(%s)`, event, script)))
		if err != nil || !found {
			return false
		}
		keys()
		isLost, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool]("window.isLost === true"))
		return err != nil || !isLost // an error: the keys led to another page
	})
}

// presses is press on what opens a tab, which it gives.
func (o operator) presses(name string) context.Context {
	o.t.Helper()
	return newTab(o.t, o.ctx, chromedp.Func(func(context.Context, *chromedp.Target) error {
		o.press(name)
		return nil
	}))
}

// write replaces the text of a field or of the editor.
func (o operator) write(name, text string) {
	o.t.Helper()
	o.reach(name, fmt.Sprintf(named, strconv.Quote(name)), "beforeinput", func() {
		o.keys("a", chromedp.ModifierCtrl)
		if _, err := chromedp.Call(o.ctx, input.InsertText, input.InsertTextParams{Text: text}); err != nil {
			o.t.Fatal(err)
		}
	})
}

// choose takes an entry of a list.
func (o operator) choose(name, entry string) {
	o.t.Helper()
	o.reach(name, fmt.Sprintf(named, strconv.Quote(name)), "keypress", func() { do(o.t, o.ctx, chromedp.KeyEvent(entry)) })
}

// keys presses a key with others held down, such as "s" with chromedp.ModifierCtrl.
func (o operator) keys(key string, held ...chromedp.Modifier) {
	o.t.Helper()
	do(o.t, o.ctx, chromedp.KeyEvent(key, chromedp.KeyModifiers(held...)))
}

// at waits until the page has an address that ends so.
func (o operator) at(address string) {
	o.t.Helper()
	stationtest.Until(o.t, "the address ends in "+address, func() bool {
		at, err := chromedp.Run(o.ctx, chromedp.Location())
		return err == nil && strings.HasSuffix(at, address)
	})
}

// TestConsoleBegins: the address that serve prints leads to the console, which shows the objects and how they are.
func TestConsoleBegins(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 + nil end"})
	o := newOperator(t, s.URL) // it may have to wait for other tests
	if got := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/objects/shop"); got.Status != http.StatusInternalServerError {
		t.Fatalf("the object answers %d", got.Status)
	}
	o.visitor.open(s.URL)
	o.reads("object shop has errors") // a busy machine is said, too
	o.press("shop 1")
	o.at("/console/o/shop")
	s.Shutdown()
}
