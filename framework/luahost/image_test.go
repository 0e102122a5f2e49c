package luahost

import (
	"bytes"
	"context"
	"image"
	"image/png"
	"io"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/luahost/imaging"
	"github.com/dbbasic/station/framework/luahost/internal/stationlib"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// newImageFake returns an object with the files "photo", an image of 40 × 30 pixels, and "text".
func newImageFake(t *testing.T) *fakeObject {
	t.Helper()
	var photo bytes.Buffer
	if err := png.Encode(&photo, image.NewGray(image.Rect(0, 0, 40, 30))); err != nil {
		t.Fatal(err)
	}
	o := newFake()
	for name, data := range map[string]string{"photo": photo.String(), "text": "hello"} {
		if _, err := o.PutFile(t.Context(), name, "application/octet-stream", data); err != nil {
			t.Fatal(err)
		}
	}
	return o
}

func TestImage(t *testing.T) {
	o := newImageFake(t)
	want(t, o, `return image.info("photo")`, `{"height":30,"type":"image/png","width":40}`)
	want(t, o, `local f = image.resize("photo", "a.JPG", { width = "20" })
		return { f.name, f.type, f.width, f.height, image.info("a.JPG") }`,
		`["a.JPG","image/jpeg",20,15,{"height":15,"type":"image/jpeg","width":20}]`)
	want(t, o, `image.resize("photo", "a.png") image.resize("a.png", "a.png", { width = 50, height = 5, fit = "cover" })
		return image.info("a.png")`, `{"height":5,"type":"image/png","width":50}`)
	want(t, o, `return image.resize("photo", "a.jpg", { quality = 10 }).hash ~= image.resize("photo", "a.jpg").hash`, "true")
	want(t, o, `return { (select(2, image.info("text"))), (select(2, image.info("none"))) }`,
		`["The file is not a JPEG, PNG, GIF or WebP image.","There is no file \"none\"."]`)
	_ = wantError(t, o, `image.resize("text", "b.png")`, errs.Refused, "The file is not a JPEG")
	_ = wantError(t, o, `image.resize("none", "b.png")`, errs.Refused, `There is no file "none".`)
}

func TestImageInvalidArguments(t *testing.T) {
	o := newImageFake(t)
	for body, part := range map[string]string{
		`image.info()`:                      "image.info: the source must be a file name or an upload, not nil",
		`image.info({})`:                    "the table is not an upload from this call",
		`image.resize("photo")`:             "the target must be a string, not nil",
		`image.resize("photo", "../a.png")`: "is not a valid file name",
		`image.resize("photo", "a.webp")`:   "the target 'a.webp' must end in .jpg, .jpeg or .png",

		`image.resize("photo", "a.png", 100)`:                          "table expected",
		`image.resize("photo", "a.png", { size = 1 })`:                 "there is no option 'size'",
		`image.resize("photo", "a.png", { width = 0 })`:                "width must be a whole number from 1 to 30000, not 0",
		`image.resize("photo", "a.png", { height = 1.5 })`:             "height must be a whole number",
		`image.resize("photo", "a.jpg", { quality = 101 })`:            "quality must be a whole number from 1 to 100",
		`image.resize("photo", "a.png", { quality = 50 })`:             "quality applies only to a JPEG target",
		`image.resize("photo", "a.png", { fit = "crop" })`:             "fit must be 'contain' or 'cover', not 'crop'",
		`image.resize("photo", "a.png", { fit = "cover", width = 5 })`: "needs both width and height",
	} {
		_ = wantError(t, o, body, errs.Script, part)
	}
}

// observedImages is a fake object that counts how often a file's content is read. It can also make reads fail as if the file had been
// replaced.
type observedImages struct {
	*fakeObject
	opened   int
	replaced bool
	excluded time.Duration
}

func (o *observedImages) Opener(name, upload string) model.Opener {
	return func(ctx context.Context) (io.ReadCloser, error) {
		o.opened++
		if o.replaced {
			return nil, errs.New(errs.NotFound, "", "The file is gone.")
		}
		return o.fakeObject.Opener(name, upload)(ctx)
	}
}

func (o *observedImages) LockForWrite() error         { return model.ErrRetry }
func (o *observedImages) ExcludeWait(began time.Time) { o.excluded += time.Since(began) }

const resizeScript = `function GET() return image.resize("photo", "small.png", { width = 4 }).height end`

// TestImageAndRetries checks that reading an image never blocks other calls, that a rerun reuses the result of the first run, and that
// replacing the source file causes a rerun.
func TestImageAndRetries(t *testing.T) {
	o, memo, openedWhileWaiting := &observedImages{fakeObject: newImageFake(t)}, &model.Memo{}, 0
	request := model.Request{Call: model.Call{Method: "GET"}, Memo: memo, Wait: func(work func()) error {
		before := o.opened
		work()
		openedWhileWaiting += o.opened - before
		return nil
	}}
	for run := range 2 {
		memo.Rewind()
		if _, err := load(t, resizeScript).Call(t.Context(), o, request); err != nil || o.opened != 2 || openedWhileWaiting != 2 {
			t.Fatalf("run %d: opened the source %d times, %d of them while waiting; want 2 (error: %v)",
				run, o.opened, openedWhileWaiting, err)
		}
	}
	o.replaced, request.Memo = true, nil
	if _, err := load(t, resizeScript).Call(t.Context(), o, request); err == nil || errs.From(err).Text() != model.ErrRetry.Text() {
		t.Errorf("got %v, want model.ErrRetry", err)
	}
}

type urgentObject struct{ *fakeObject }

func (urgentObject) Urgent() bool { return true }

// TestUrgentImageGoesFirst checks that a lock holder passes a newer task of its own address in both image queues.
func TestUrgentImageGoesFirst(t *testing.T) {
	type task interface {
		Admit(context.Context, fairqueue.Caller) error
		Close()
	}
	inspect := func() task { return imaging.Inspect(nil) }
	resize := func() task {
		task, err := imaging.Resize(nil, imaging.Info{Type: imaging.PNG, Width: 1, Height: 1}, imaging.Options{})
		if err != nil {
			t.Fatal(err)
		}
		return task
	}
	// hold takes all slots of a queue. It waits in real time for the slots of earlier calls, which free them just after they return.
	hold := func(newTask func() task, slots int) (held []task) {
		for range slots {
			held = append(held, newTask())
			if err := held[len(held)-1].Admit(t.Context(), fairqueue.Caller{}); err != nil {
				t.Fatal(err)
			}
		}
		return held
	}
	for _, c := range []struct {
		name    string
		newTask func() task
		slots   int
	}{{"resizing", resize, resizingSlots}, {"inspecting", inspect, imaging.MaxWorkers}} {
		o, vm, held := urgentObject{newImageFake(t)}, loadWith(t, resizeScript, DefaultLimits()), hold(c.newTask, c.slots)
		synctest.Test(t, func(t *testing.T) {
			ended, rival, call := make(chan error, 1), c.newTask(), request("GET")
			go func() {
				_, err := vm.Call(t.Context(), o, call)
				ended <- err
			}()
			synctest.Wait()
			go func() {
				_ = rival.Admit(t.Context(), fairqueue.Caller{Group: string(call.Call.Object), Client: call.Call.IP})
			}()
			synctest.Wait()
			held[0].Close()
			synctest.Wait()
			if len(ended) == 0 {
				t.Errorf("%s: the lock holder is still waiting", c.name)
			}
			rival.Close()
			for _, task := range held {
				task.Close()
			}
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

// resizingSlots is computed at startup, as in package imaging.
var resizingSlots = max(1, min(imaging.MaxWorkers, runtime.GOMAXPROCS(0)/2))

// TestImageQueueTime checks that a call that waits too long in the queue fails with errs.Busy rather than a timeout.
func TestImageQueueTime(t *testing.T) {
	const never = 24 * time.Hour
	// An earlier test's task frees its slot just after it returns, and the fake clock would not wait for that.
	resize, err := imaging.Resize(nil, imaging.Info{Type: imaging.PNG, Width: 1, Height: 1}, imaging.Options{})
	if err == nil {
		err = resize.Admit(t.Context(), fairqueue.Caller{})
	}
	if err != nil {
		t.Fatal(err)
	}
	resize.Close()

	for _, c := range []struct {
		name               string
		busyFor, deadline  time.Duration
		wantBusy           bool
		wantTimeInTheQueue time.Duration
	}{
		{"longer than the time limit", 20 * time.Second, 0, false, 20 * time.Second},
		{"too long", never, 0, true, stationlib.MaxQueueWait},
		{"with a deadline", never, 4 * time.Second, true, 2 * time.Second},
	} {
		o, vm := &observedImages{fakeObject: newImageFake(t)}, loadWith(t, resizeScript, DefaultLimits())
		var workers []*imaging.Task[imaging.Info]
		for range imaging.MaxWorkers {
			task := imaging.Inspect(nil)
			if err := task.Admit(t.Context(), fairqueue.Caller{}); err != nil {
				t.Fatal(err)
			}
			workers = append(workers, task)
		}
		synctest.Test(t, func(t *testing.T) {
			time.AfterFunc(c.busyFor, func() {
				for _, task := range workers {
					task.Close()
				}
			})
			call := model.Call{Method: "GET"}
			if c.deadline > 0 {
				call.Deadline = time.Now().Add(c.deadline)
			}
			_, err := vm.Call(t.Context(), o, model.Request{Call: call, Deadline: call.Deadline})
			if errs.Is(err, errs.Busy) != c.wantBusy || err != nil && !c.wantBusy || o.excluded != c.wantTimeInTheQueue {
				t.Errorf("%s: got %v after %v in the queue", c.name, err, o.excluded)
			}
			time.Sleep(never)
			synctest.Wait()
		})
	}
}
