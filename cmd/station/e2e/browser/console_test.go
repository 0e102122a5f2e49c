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
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// operator uses the console on a desktop screen with only the keyboard. It finds buttons, links and fields by their accessible names.
// Any error that the browser reports fails the test.
type operator struct {
	visitor
	url string
}

func newOperator(t *testing.T, url string, more ...chromedp.ExecAllocatorOption) operator {
	t.Helper()
	o := operator{newVisitor(t, more...), url}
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
			// Failed requests are expected: the page handles them.
			if event.Entry.Level == log.EntryLevelError && event.Entry.Source != log.EntrySourceNetwork {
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
			t.Errorf("browser error: %s", fault)
		}
	})
	return o
}

// open goes to a page of the console, such as "logs".
func (o operator) open(page string) {
	o.t.Helper()
	o.visitor.open(o.url + "/console/" + page)
}

// focusByName focuses and returns the element with the given accessible name, searching shadow trees too. It finds only elements that a
// keyboard user can reach, which excludes everything outside an open dialog.
const focusByName = `(name => {
	const all = root => [...root.querySelectorAll("*")].flatMap(e => [e, ...(e.shadowRoot ? all(e.shadowRoot) : [])])
	const takesFocus = e => (e.tabIndex >= 0 || e.contentEditable == "true") &&
		!e.disabled && e.ariaDisabled != "true" && e.checkVisibility()
	// computedName is slow on a large page, so links and buttons with another text come last.
	const isUnlikely = e => e.matches("a, button") && !(e.outerHTML + e.textContent).includes(name.split(" ")[0])
	return all(document).sort((a, b) => isUnlikely(a) - isUnlikely(b)).find(e => {
		if (!takesFocus(e) || e.computedName != name) return false
		e.focus()
		return e.getRootNode().activeElement == e
	})
})(%s)`

// poll is like chromedp.Run, but has a timeout. Without one, an action could hang forever if the browser is replacing the document.
func poll[T any](ctx context.Context, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return chromedp.Run(ctx, action)
}

// focus waits for a button, link or field with the given name, and focuses it.
func (o operator) focus(name string) {
	o.t.Helper()
	testenv.Until(o.t, fmt.Sprintf("the page has %q", name), func() bool {
		found, err := poll(o.ctx, chromedp.Evaluate[bool]("!!"+fmt.Sprintf(focusByName, strconv.Quote(name))))
		return err == nil && found
	})
}

// press presses Enter on a button or a link.
func (o operator) press(name string) {
	o.t.Helper()
	o.enter(name, fmt.Sprintf(focusByName, strconv.Quote(name)))
}

// enter presses Enter on the element that the given script focuses and returns.
func (o operator) enter(name, script string) {
	o.t.Helper()
	o.sendKeysUntil(name, script, "click", func() { do(o.t, o.ctx, chromedp.KeyEvent("\r")) })
}

// sendKeysUntil calls the keys function until the target element receives the given event. The script argument must focus and return that
// element. Because the page updates itself, the element may be replaced or lose focus before the keystrokes arrive. In that case,
// the element is looked up again.
func (o operator) sendKeysUntil(name, script, event string, keys func()) {
	o.t.Helper()
	testenv.Until(o.t, fmt.Sprintf("%q receives a %s event", name, event), func() bool {
		found, err := poll(o.ctx, chromedp.Evaluate[bool](fmt.Sprintf(`(e => {
			isLost = true
			e?.addEventListener(%q, () => (isLost = false), { capture: true, once: true })
			return !!e
		})(%s)`, event, script)))
		if err != nil || !found {
			return false
		}
		keys()
		isLost, err := poll(o.ctx, chromedp.Evaluate[bool]("window.isLost === true"))
		return err != nil || !isLost // an error means that the keys caused a navigation
	})
}

// pressForNewTab is like press for an element that opens a new tab, and returns that tab.
func (o operator) pressForNewTab(name string) context.Context {
	o.t.Helper()
	return newTab(o.t, o.ctx, chromedp.Func(func(context.Context, *chromedp.Target) error {
		o.press(name)
		return nil
	}))
}

// write replaces the text of a field or the editor. It returns name so that the result can be passed to keysOn.
func (o operator) write(name, text string) string {
	o.t.Helper()
	o.sendKeysUntil(name, fmt.Sprintf(focusByName, strconv.Quote(name)), "beforeinput", func() {
		o.keys("a", chromedp.ModifierCtrl)
		if _, err := chromedp.Call(o.ctx, input.InsertText, input.InsertTextParams{Text: text}); err != nil {
			commandFailed(o.t, err)
		}
	})
	return name
}

// choose selects an option of a drop-down list by typing the option's text.
func (o operator) choose(name, entry string) {
	o.t.Helper()
	o.sendKeysUntil(name, fmt.Sprintf(focusByName, strconv.Quote(name)), "keypress", func() { do(o.t, o.ctx, chromedp.KeyEvent(entry)) })
}

// keys types into whichever element has focus, with optional modifiers such as chromedp.ModifierCtrl.
func (o operator) keys(key string, held ...chromedp.Modifier) {
	o.t.Helper()
	do(o.t, o.ctx, chromedp.KeyEvent(key, chromedp.KeyModifiers(held...)))
}

// keysOn presses one key on the named element. Unlike keys, it retries if a page update steals focus first.
func (o operator) keysOn(name, key string, held ...chromedp.Modifier) {
	o.t.Helper()
	o.sendKeysUntil(name, fmt.Sprintf(focusByName, strconv.Quote(name)), "keydown", func() { o.keys(key, held...) })
}

// waitForURL waits until the page's URL ends with address.
func (o operator) waitForURL(address string) {
	o.t.Helper()
	testenv.Until(o.t, "the address ends in "+address, func() bool {
		at, err := poll(o.ctx, chromedp.Location())
		return err == nil && strings.HasSuffix(at, address)
	})
}

// TestConsoleOverview checks that the URL printed by "station serve" leads to the console, which shows the objects and their health.
func TestConsoleOverview(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 + nil end"})
	o := newOperator(t, s.URL) // do this before the call, because getting a browser slot can take a long time
	if got := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/objects/shop"); got.Status != http.StatusInternalServerError {
		t.Fatalf("got status %d, want 500", got.Status)
	}
	o.visitor.open(s.URL)
	o.waitForText("object shop has errors") // the headline may also report a busy machine
	o.press("shop 1")
	o.waitForURL("/console/o/shop")
	s.Shutdown()
}
