package imaging

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"image"
	"image/color"
	"image/color/palette"
	"image/gif"
	"image/jpeg"
	"image/png"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/image/draw"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// colors maps the one-character color codes in the tests to their colors. "-" means transparent.
var colors = map[byte]color.RGBA{
	'R': {255, 0, 0, 255}, 'G': {0, 255, 0, 255}, 'B': {0, 0, 255, 255}, 'W': {255, 255, 255, 255}, '-': {},
}

// quadrants returns an image whose quadrants, in reading order, are red, green, blue and white.
func quadrants(width, height int) *image.RGBA {
	m := image.NewRGBA(image.Rect(0, 0, width, height))
	for i, name := range []byte("RGBW") {
		r := image.Rect(0, 0, width/2, height/2).Add(image.Pt(i%2*width/2, i/2*height/2))
		draw.Draw(m, r, image.NewUniform(colors[name]), image.Point{}, draw.Src)
	}
	return m
}

// describe returns an encoded image's format, size and quadrant colors, such as "png 4x3 RGBW".
func describe(t *testing.T, data string) string {
	t.Helper()
	m, format, err := image.Decode(strings.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	size, names := m.Bounds().Size(), []byte("????")
	near := func(a, b uint8) bool { return max(a, b)-min(a, b) < 12 }
	for i := range names {
		got := color.RGBAModel.Convert(m.At((1+i%2*2)*size.X/4, (1+i/2*2)*size.Y/4)).(color.RGBA)
		for name, c := range colors {
			if near(got.R, c.R) && near(got.G, c.G) && near(got.B, c.B) && near(got.A, c.A) {
				names[i] = name
			}
		}
	}
	return fmt.Sprintf("%s %dx%d %s", format, size.X, size.Y, names)
}

func encode(t testing.TB, mediaType string, m image.Image) []byte {
	t.Helper()
	var b bytes.Buffer
	var err error
	switch mediaType {
	case JPEG:
		err = jpeg.Encode(&b, m, nil)
	case PNG:
		err = png.Encode(&b, m)
	case GIF:
		err = gif.Encode(&b, m, &gif.Options{NumColors: 256, Drawer: draw.Src})
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func readFile(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// samples returns an image of every format variant, keyed by name. The images come from a folder in testdata and from Go's encoders.
func samples(t testing.TB, folder string, width, height int) map[string][]byte {
	t.Helper()
	m := quadrants(width, height)
	all := map[string][]byte{"go.jpg": encode(t, JPEG, m), "go.png": encode(t, PNG, m), "go.gif": encode(t, GIF, m)}
	files, err := os.ReadDir(filepath.Join("testdata", folder))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		all[f.Name()] = readFile(t, filepath.Join(folder, f.Name()))
	}
	return all
}

func sourceOf(data []byte) Source {
	return func(context.Context) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
}

func run[T any](ctx context.Context, task *Task[T]) (result T, err error) {
	defer task.Close()
	if err := task.Admit(ctx, fairqueue.Caller{}); err != nil {
		return result, err
	}
	return task.Run(ctx)
}

func resize(ctx context.Context, data []byte, o Options) (string, error) {
	info, err := run(ctx, Inspect(sourceOf(data)))
	if err != nil {
		return "", err
	}
	task, err := Resize(sourceOf(data), info, o)
	if err != nil {
		return "", err
	}
	return run(ctx, task)
}

func wantResult(t *testing.T, data []byte, o Options, want string) string {
	t.Helper()
	result, err := resize(t.Context(), data, o)
	if err != nil {
		t.Fatalf("%+v: %v", o, err)
	}
	if got := describe(t, result); got != want {
		t.Errorf("%+v: got %s, want %s", o, got, want)
	}
	return result
}

// exifWith returns EXIF data with the given orientation, followed by the word "private", which must not appear in the resized image.
func exifWith(orientation byte) string {
	return "MM\x00*\x00\x00\x00\x08\x00\x01\x01\x12\x00\x03\x00\x00\x00\x01\x00" + string(orientation) + "\x00\x00\x00\x00\x00\x00private"
}

func jpegSegment(marker byte, data string) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{0xff, marker}, uint16(len(data)+2)), data...)
}

func pngChunk(typeAndData string) []byte {
	chunk := append(binary.BigEndian.AppendUint32(nil, uint32(len(typeAndData)-4)), typeAndData...)
	return binary.BigEndian.AppendUint32(chunk, crc32.ChecksumIEEE([]byte(typeAndData)))
}

func withEXIF(jpg []byte, exif string) []byte {
	return slices.Concat(jpg[:2], jpegSegment(markerEXIF, exifPrefix+exif), jpg[2:])
}

func TestFormats(t *testing.T) {
	transparent := []string{"interlaced16.png", "paletted.png", "alpha.webp", "lossless.webp"}
	types := map[string]string{".jpg": JPEG, ".png": PNG, ".gif": GIF, ".webp": WebP}
	for name, data := range samples(t, "small", 32, 24) {
		t.Run(name, func(t *testing.T) {
			info, err := run(t.Context(), Inspect(sourceOf(data)))
			if err != nil || info.Type != types[filepath.Ext(name)] || info.Width != 32 || info.Height != 24 {
				t.Errorf("got %+v, %v", info, err)
			}
			wantResult(t, data, Options{Type: JPEG, Width: 24, Quality: 90}, "jpeg 24x18 RGBW")
			if slices.Contains(transparent, name) {
				wantResult(t, data, Options{Type: PNG, Width: 24}, "png 24x18 RGB-")
			} else {
				wantResult(t, data, Options{Type: PNG, Width: 24}, "png 24x18 RGBW")
			}
		})
	}
}

func TestFit(t *testing.T) {
	data := encode(t, PNG, quadrants(200, 100))
	for want, o := range map[string]Options{
		"png 200x100 RGBW": {Width: 500, Height: 500},
		"png 50x25 RGBW":   {Width: 50, Height: 50},
		"png 80x40 RGBW":   {Height: 40},
		"png 1x1 ????":     {Width: 1},
		"png 50x50 RGBW":   {Width: 50, Height: 50, Cover: true},
		"png 300x40 RGBW":  {Width: 300, Height: 40, Cover: true},
	} {
		o.Type = PNG
		wantResult(t, data, o, want)
	}

	// The Cover option must crop the sides of a wide image instead of distorting the image.
	wide := image.NewRGBA(image.Rect(0, 0, 400, 100))
	draw.Draw(wide, image.Rect(150, 0, 250, 100), quadrants(100, 100), image.Point{}, draw.Src)
	wantResult(t, encode(t, PNG, wide), Options{Type: PNG, Width: 20, Height: 20, Cover: true}, "png 20x20 RGBW")
}

// TestStripsLeaveNoSeams checks that scaling an image in strips matches scaling the whole image at once.
func TestStripsLeaveNoSeams(t *testing.T) {
	source, random := image.NewGray(image.Rect(0, 0, 150, 100)), testenv.Rand(t)
	for i := range source.Pix {
		source.Pix[i] = uint8(64 + random.IntN(128))
	}
	want := image.NewRGBA(image.Rect(0, 0, 75, 50))
	draw.CatmullRom.Scale(want, want.Rect, source, source.Rect, draw.Src, nil)
	result := wantResult(t, encode(t, PNG, source), Options{Type: PNG, Width: 75}, "png 75x50 ????")
	got, err := png.Decode(strings.NewReader(result))
	if err != nil {
		t.Fatal(err)
	}
	for i, v := range got.(*image.RGBA).Pix {
		if max(v, want.Pix[i])-min(v, want.Pix[i]) > 2 {
			t.Fatalf("pixel (%d, %d): got %d, want %d", i/4%75, i/4/75, v, want.Pix[i])
		}
	}
}

func TestGIFUsesFirstFrame(t *testing.T) {
	first := image.NewPaletted(image.Rect(16, 0, 32, 12), palette.WebSafe)
	second := image.NewPaletted(image.Rect(0, 0, 32, 24), palette.WebSafe)
	draw.Draw(first, first.Rect, image.White, image.Point{}, draw.Src)
	var b bytes.Buffer
	animation := &gif.GIF{Image: []*image.Paletted{first, second}, Delay: []int{1, 1}, Config: image.Config{Width: 32, Height: 24}}
	if err := gif.EncodeAll(&b, animation); err != nil {
		t.Fatal(err)
	}
	wantResult(t, b.Bytes(), Options{Type: PNG}, "png 32x24 -W--")
}

// TestJPEGWithoutEndMarker checks the handling of a JPEG file whose scan is followed by other data instead of an end marker, as in
// panoramas from Samsung phones.
func TestJPEGWithoutEndMarker(t *testing.T) {
	jpg := encode(t, JPEG, quadrants(32, 24))
	want := wantResult(t, jpg, Options{Type: PNG}, "png 32x24 RGBW")
	secondFrame := string(jpegHeader(markerProgressive, 1)[2:])
	for _, trailer := range []string{"", "\xff", "SEFT", "video\xff\xff\x19", "\xff\xc4\x00\x00", secondFrame} {
		got, err := resize(t.Context(), slices.Concat(jpg[:len(jpg)-2], []byte(trailer)), Options{Type: PNG})
		if err != nil || got != want {
			t.Errorf("trailer %q: the result differs from that of the intact file (error: %v)", trailer, err)
		}
	}
}

// TestJPEGWithoutHuffmanTables checks a frame from a webcam, which relies on the standard tables.
func TestJPEGWithoutHuffmanTables(t *testing.T) {
	jpg := encode(t, JPEG, quadrants(32, 24))
	tables, scan := bytes.Index(jpg, []byte{0xff, markerHuffman}), bytes.Index(jpg, []byte{0xff, markerScan})
	wantResult(t, slices.Delete(jpg, tables, scan), Options{Type: PNG}, "png 32x24 RGBW")
}

func TestOrientation(t *testing.T) {
	jpg, pngFile := encode(t, JPEG, quadrants(96, 64)), encode(t, PNG, quadrants(96, 64))
	const afterIHDR = 33
	for value, want := range map[byte]string{
		1: "48x32 RGBW", 2: "48x32 GRWB", 3: "48x32 WBGR", 4: "48x32 BWRG",
		5: "32x48 RBGW", 6: "32x48 BRWG", 7: "32x48 WGBR", 8: "32x48 GWRB", 9: "48x32 RGBW",
	} {
		for _, data := range [][]byte{
			withEXIF(jpg, exifWith(value)),
			slices.Concat(pngFile[:afterIHDR], pngChunk("eXIf"+exifWith(value)), pngFile[afterIHDR:]),
		} {
			info, err := run(t.Context(), Inspect(sourceOf(data)))
			if size := fmt.Sprintf("%dx%d", info.Width/2, info.Height/2); err != nil || !strings.HasPrefix(want, size) {
				t.Errorf("orientation %d: got %+v, %v", value, info, err)
			}
			for format, mediaType := range map[string]string{"jpeg": JPEG, "png": PNG} {
				result := wantResult(t, data, Options{Type: mediaType, Width: 48, Height: 48, Quality: 90}, format+" "+want)
				if strings.Contains(result, "private") {
					t.Errorf("the %s result contains metadata", format)
				}
			}
			wantResult(t, data, Options{Type: PNG, Width: 40, Height: 20, Cover: true}, "png 40x20"+want[5:])
		}
	}
	wantResult(t, readFile(t, "rotated.webp"), Options{Type: PNG}, "png 24x32 BR-G")
	wantResult(t, withEXIF(jpg, "damaged"), Options{Type: PNG}, "png 96x64 RGBW")
}

// pngHeader returns the start of a PNG file with RGBA pixels.
func pngHeader(width, height uint32, depth byte) []byte {
	size := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, width), height)
	return slices.Concat([]byte(pngSignature), pngChunk("IHDR"+string(size)+string(depth)+"\x06\x00\x00\x00"), pngChunk("IDAT"))
}

// jpegHeader returns a JPEG file of 8192 × 4096 pixels, without subsampling and with empty scans.
func jpegHeader(marker byte, scans int) []byte {
	return slices.Concat([]byte("\xff\xd8"), jpegSegment(marker, "\x08\x10\x00\x20\x00\x03\x01\x11\x00\x02\x11\x00\x03\x11\x00"),
		bytes.Repeat(jpegSegment(markerScan, "\x01\x01\x00\x01\x3f\x00"), scans), []byte("\xff\xd9"))
}

func TestRefusals(t *testing.T) {
	jpg, lossy := encode(t, JPEG, quadrants(32, 24)), readFile(t, "small/lossy.webp")
	const hugeLength = "\x00\x00\x00\x70"
	for _, c := range []struct {
		name string
		data []byte
		want string
	}{
		{"empty", nil, "422 bad_image: The file is not a JPEG"},
		{"SVG", []byte("<svg xmlns='http://www.w3.org/2000/svg'/>"), "422 bad_image: The file is not a JPEG"},
		{"truncated JPEG", jpg[:len(jpg)-20], "422 bad_image: The image is damaged"},
		{"PNG without pixels", pngHeader(10, 10, 8), "422 bad_image: The image is damaged"},
		{"zero width", pngHeader(0, 10, 8), "422 bad_image: The image is damaged"},
		{"animated WebP", readFile(t, "animated.webp"), "422 bad_image: Animated WebP"},
		{"overstated WebP chunk", []byte("RIFF\x00\x00\x00\x7fWEBPVP8 " + hugeLength + string(lossy[20:])), "413 image_too_large"},
		{"PNG bomb", pngHeader(20_000, 20_000, 8), "413 image_too_large: The image is 20000 × 20000 pixels."},
		{"overflow", pngHeader(1<<32-1, 1<<32-1, 8), "413 image_too_large: The image is"},
		{"long line", pngHeader(MaxSide+1, 1, 8), "413 image_too_large: The image is"},
		{"GIF bomb", []byte("GIF89a\xff\xff\xff\xff\x00\x00\x00;"), "413 image_too_large: The image is 65535 × 65535"},
		{"16-bit PNG", pngHeader(6000, 6000, 16), "413 image_too_large: Processing this image"},
		{"progressive JPEG", jpegHeader(markerProgressive, 1), "413 image_too_large: Processing this image"},
		{"many scans", jpegHeader(markerBaseline, 5000), "413 image_too_large: The JPEG image has more than 100 scans"},
	} {
		_, err := resize(t.Context(), c.data, Options{Type: PNG, Width: 10})
		if err == nil {
			t.Errorf("%s: no error", c.name)
			continue
		}
		e := errs.From(err)
		if got := fmt.Sprintf("%d %s: %s", e.HTTPStatus(), e.CodeOf(), e.Text()); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
	if _, err := run(t.Context(), Inspect(sourceOf(jpegHeader(markerBaseline, 1)))); err != nil {
		t.Errorf("a baseline JPEG of the same size as the refused progressive one: %v", err)
	}
	if _, err := resize(t.Context(), jpg, Options{Type: PNG, Width: MaxSide, Height: MaxSide, Cover: true}); !errs.Is(err, errs.Refused) {
		t.Errorf("a huge result: got %v", err)
	}
	if _, err := (&resultWriter{ctx: t.Context()}).Write(make([]byte, MaxResult+1)); !errs.Is(err, errs.Refused) {
		t.Errorf("a result above MaxResult: got %v", err)
	}
}

// allocatedBy returns the number of bytes that the process allocates while work runs.
func allocatedBy(work func()) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}

// TestMemoryEstimates checks the estimates against the real decoders, whose memory usage can change from one release to the next.
func TestMemoryEstimates(t *testing.T) {
	testenv.SkipIfRace(t) // the race detector makes sync.Pool drop the scalers' buffers
	// A sync.Pool caches buffers per CPU. Use a single CPU so that the goroutine cannot move to another one and allocate a
	// second buffer, which would skew the measurement.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for name, data := range samples(t, "large", 1200, 900) {
		info, err := run(t.Context(), Inspect(sourceOf(data)))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		used := allocatedBy(func() { _, err = decoders[info.Type](bytes.NewReader(data)) })
		if err != nil || used > info.memory {
			t.Errorf("%s: decoding allocated %d bytes, but the estimate is %d (error: %v)", name, used, info.memory, err)
		}
		task, err := Resize(sourceOf(data), info, Options{Type: JPEG, Width: 600, Quality: 85})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		used = allocatedBy(func() { _, err = run(t.Context(), task) })
		if err != nil || used > task.memory {
			t.Errorf("%s: resizing allocated %d bytes, but the estimate is %d (error: %v)", name, used, task.memory, err)
		}
	}
}

// TestAdmission checks that tasks wait for memory and for workers, and that overload results in errs.Busy.
func TestAdmission(t *testing.T) {
	awaitIdle(t)
	synctest.Test(t, func(t *testing.T) {
		queue := fairqueue.New(2, 1)
		admit := func(memory int64) (*Task[int], error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			task := &Task[int]{queue: queue, memory: memory}
			return task, task.Admit(ctx, fairqueue.Caller{})
		}
		wantBusy := func(memory int64) {
			t.Helper()
			if _, err := admit(memory); !errs.Is(err, errs.Busy) || errs.From(err).RetryAfter == 0 {
				t.Fatalf("got %v, want errs.Busy with RetryAfter", err)
			}
		}
		wantAdmitted := func(memory int64) *Task[int] {
			t.Helper()
			task, err := admit(memory)
			if err != nil {
				t.Fatal(err)
			}
			return task
		}
		large := wantAdmitted(MaxMemory - 10)
		wantBusy(11) // no memory
		small := wantAdmitted(1)
		wantBusy(1) // no worker
		large.Close()
		small.Close()
		wantAdmitted(MaxMemory).Close()
	})
}

// awaitIdle waits until all tasks have released their memory, which happens after Run has returned.
func awaitIdle(t *testing.T) {
	t.Helper()
	if err := memory.Acquire(context.Background(), MaxMemory); err != nil {
		t.Fatal(err)
	}
	memory.Release(MaxMemory)
}

// TestCancellation checks that a canceled decoder stops within a few bytes, even though the rest of the file is already buffered.
func TestCancellation(t *testing.T) {
	data := readFile(t, "large/progressive.jpg")
	info, err := run(t.Context(), Inspect(sourceOf(data)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	read := 0
	original := decoders[JPEG]
	decoders[JPEG] = func(r io.Reader) (image.Image, error) {
		return jpeg.Decode(io.TeeReader(r, writerFunc(func(p []byte) {
			read += len(p)
			cancel()
		})))
	}
	defer func() { decoders[JPEG] = original }()
	task, err := Resize(sourceOf(data), info, Options{Type: PNG})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := run(ctx, task); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
	awaitIdle(t)
	if read > 32 {
		t.Errorf("the decoder read %d bytes", read)
	}
}

type writerFunc func(p []byte)

func (w writerFunc) Write(p []byte) (int, error) {
	w(p)
	return len(p), nil
}

func TestPanicBecomesError(t *testing.T) {
	task := &Task[int]{source: sourceOf(nil), queue: resizing, memory: 1, work: func(context.Context, *bufio.Reader) (int, error) {
		panic("index out of range")
	}}
	if _, err := run(t.Context(), task); err == nil || errs.From(err).CodeOf() != "bad_image" {
		t.Errorf("got %v, want bad_image", err)
	}
	awaitIdle(t)
}

// TestSourceError checks that a storage failure is not reported as an invalid image.
func TestSourceError(t *testing.T) {
	down := errs.New(errs.Unavailable, "", "Storage is down.")
	for name, data := range samples(t, "small", 32, 24) {
		source := func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(io.MultiReader(bytes.NewReader(data[:12]), iotest.ErrReader(down))), nil
		}
		if _, err := run(t.Context(), Inspect(source)); !errors.Is(err, down) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// FuzzResize checks that every input is either rejected or resized without panicking or exceeding the memory estimate.
func FuzzResize(f *testing.F) {
	for _, data := range samples(f, "small", 32, 24) {
		f.Add(data, uint8(10), uint8(0), false)
	}
	f.Add(withEXIF(readFile(f, "small/baseline.jpg"), exifWith(7)), uint8(40), uint8(3), true)
	f.Add(readFile(f, "rotated.webp"), uint8(1), uint8(50), true)
	f.Add(readFile(f, "animated.webp"), uint8(0), uint8(0), false)
	f.Fuzz(func(t *testing.T, data []byte, width, height uint8, cover bool) {
		refused := func(err error) bool {
			if err != nil && (!errs.Is(err, errs.Refused) || strings.Contains(err.Error(), "panic")) {
				t.Fatal(err)
			}
			return err != nil
		}
		info, err := run(t.Context(), Inspect(sourceOf(data)))
		if refused(err) || info.Width*info.Height > 1<<18 { // larger images only slow the search down
			return
		}
		o := Options{Type: JPEG, Width: int(width), Height: int(height), Cover: cover && width > 0 && height > 0, Quality: 50}
		task, err := Resize(sourceOf(data), info, o)
		if refused(err) {
			return
		}
		var result string
		if used := allocatedBy(func() { result, err = run(t.Context(), task) }); used > task.memory && !testenv.Race {
			t.Errorf("allocated %d bytes, but the estimate is %d", used, task.memory)
		}
		if refused(err) {
			return
		}
		config, err := jpeg.DecodeConfig(strings.NewReader(result))
		if w, h := o.Size(info); err != nil || config.Width != w || config.Height != h {
			t.Errorf("got %d × %d, %v; want %d × %d", config.Width, config.Height, err, w, h)
		}
	})
}

// FuzzOrientation checks that the memory used to read EXIF data does not depend on the sizes and offsets declared in the data.
func FuzzOrientation(f *testing.F) {
	const header = "MM\x00*\x00\x00\x00\x08"
	f.Add([]byte(exifWith(6)))
	// A directory that contains itself.
	f.Add([]byte(header + "\x00\x01\x87\x69\x00\x04\x00\x00\x00\x01\x00\x00\x00\x08"))
	// A tag with 2^31 values.
	f.Add([]byte(header + "\xff\xff\x01\x12\x00\x03\x7f\xff\xff\xff\xff\xff\xff\xff"))
	// A list of 2,500 directories.
	f.Add([]byte(header + "\x00\x01\x01\x4a\x00\x04\x00\x00\x09\xc4\x00\x00\x00\x16" + strings.Repeat("\x00\x00\x00\x08", 2500)))
	f.Fuzz(func(t *testing.T, exif []byte) {
		if used := allocatedBy(func() { orientationIn(exif[:min(len(exif), maxEXIF)]) }); used > 4<<20 && !testenv.Race {
			t.Errorf("allocated %d bytes", used)
		}
	})
}
