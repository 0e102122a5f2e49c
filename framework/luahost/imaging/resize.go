package imaging

import (
	"bufio"
	"bytes"
	"context"
	"image"
	"image/gif"
	"image/jpeg"
	"image/png"
	"io"
	"math"
	"sync"

	"golang.org/x/image/draw"
	"golang.org/x/image/math/f64"
	"golang.org/x/image/webp"

	"github.com/dbbasic/station/framework/internal/textutil"
)

// Options describes the result of Resize.
type Options struct {
	Type    string // JPEG or PNG
	Width   int    // at most MaxSide; 0 for no limit
	Height  int    // at most MaxSide; 0 for no limit
	Cover   bool   // fill Width and Height exactly and crop the rest, instead of shrinking the image to fit; requires both
	Quality int    // for JPEG, from 1 to 100
}

// Size returns the dimensions that the given source image will have after it is resized.
func (o Options) Size(info Info) (width, height int) {
	if o.Cover {
		return o.Width, o.Height
	}
	scale := 1.0
	if o.Width > 0 {
		scale = min(scale, float64(o.Width)/float64(info.Width))
	}
	if o.Height > 0 {
		scale = min(scale, float64(o.Height)/float64(info.Height))
	}
	return scaled(info.Width, scale), scaled(info.Height, scale)
}

func scaled(length int, scale float64) int { return max(1, int(math.Round(float64(length)*scale))) }

// strip is the number of rows or columns that are scaled at a time.
const strip = 16

// plan describes a resize. The sizes refer to the image as it is stored, before the orientation is applied.
type plan struct {
	Options
	info Info
	crop image.Rectangle // the part of the source that appears in the result
	size image.Point     // the size of the result
}

// Resize returns a task that produces an encoded image without metadata. info must be the result of Inspect for the same source.
// Resize returns errs.Refused if the task would need more than MaxMemory.
func Resize(source Source, info Info, o Options) (*Task[string], error) {
	p := plan{Options: o, info: info}
	p.size = image.Pt(info.orientation.size(o.Size(info)))
	whole := image.Pt(info.orientation.size(info.Width, info.Height))
	p.crop = image.Rectangle{Max: whole}
	if o.Cover {
		scale := min(float64(whole.X)/float64(p.size.X), float64(whole.Y)/float64(p.size.Y))
		part := image.Pt(scaled(p.size.X, scale), scaled(p.size.Y, scale))
		p.crop = image.Rectangle{Max: part}.Add(whole.Sub(part).Div(2))
	}
	need := p.memory()
	if err := checkMemory(info, need); err != nil {
		return nil, err
	}
	return &Task[string]{source: source, queue: resizing, memory: need, work: p.run}, nil
}

// memory returns an upper bound on the bytes that run needs.
func (p *plan) memory() int64 {
	width, height := int64(p.size.X), int64(p.size.Y)
	narrow, result := 4*width*int64(p.crop.Dy()), 4*width*height
	// A scaler allocates 32 bytes for each pixel of a strip, plus a smaller amount for its weights.
	strips := 2 * 32 * strip * (int64(p.crop.Dx()+p.crop.Dy()) + width + height)
	encoded := 3 * min(result, MaxResult) // the buffer grows by doubling, and is copied to a string
	return p.info.memory + narrow + result + strips + encoded + 1<<20
}

var decoders = map[string]func(io.Reader) (image.Image, error){JPEG: decodeJPEG, PNG: png.Decode, GIF: gif.Decode, WebP: decodeWebP}

// decodeJPEG decodes a JPEG image. Webcams omit the standard Huffman tables, so decodeJPEG inserts them after the two-byte start marker.
// A file's own tables come later and replace them.
func decodeJPEG(r io.Reader) (image.Image, error) {
	return jpeg.Decode(io.MultiReader(io.LimitReader(r, 2), bytes.NewReader(standardHuffman()), r))
}

// standardHuffman returns a JPEG segment with the tables from section K.3 of ITU-T T.81, which package jpeg writes into every color image.
var standardHuffman = sync.OnceValue(func() []byte {
	var file bytes.Buffer
	_ = jpeg.Encode(&file, image.NewRGBA(image.Rect(0, 0, 1, 1)), nil) // writing to a buffer never fails
	b := file.Bytes()
	return b[bytes.Index(b, []byte{0xff, markerHuffman}):bytes.Index(b, []byte{0xff, markerScan})]
})

// decodeWebP decodes a WebP image. Lossy images use the limited video range (BT.601), but package webp returns their samples in an
// image.YCbCr, which assumes the full range. Unless the samples are converted, black and white appear gray.
func decodeWebP(r io.Reader) (image.Image, error) {
	m, err := webp.Decode(r)
	planes, _ := m.(*image.YCbCr)
	if withAlpha, ok := m.(*image.NYCbCrA); ok {
		planes = &withAlpha.YCbCr
	}
	if planes != nil {
		expandRange(planes.Y, 16, 235)
		expandRange(planes.Cb, 16, 240)
		expandRange(planes.Cr, 16, 240)
	}
	return m, err
}

// expandRange rescales the samples from the range [low, high] to the range [0, 255].
func expandRange(samples []byte, low, high int) {
	var table [256]byte
	for v := range table {
		table[v] = byte(min(255, max(0, ((v-low)*255+(high-low)/2)/(high-low))))
	}
	for i, v := range samples {
		samples[i] = table[v]
	}
}

func (p *plan) run(ctx context.Context, r *bufio.Reader) (string, error) {
	data := io.Reader(r)
	if p.info.end > 0 { // package jpeg requires the end marker
		data = io.MultiReader(io.LimitReader(r, p.info.end), bytes.NewReader([]byte{0xff, markerEnd}))
	}
	source, err := decoders[p.info.Type](shortReader{ctx, data})
	if err != nil {
		return "", err
	}
	narrow, err := p.scaleRows(ctx, source)
	if err != nil {
		return "", err
	}
	result, err := p.scaleColumns(ctx, narrow)
	if err != nil {
		return "", err
	}
	w := &resultWriter{ctx: ctx}
	if p.Type == JPEG {
		err = jpeg.Encode(w, result, &jpeg.Options{Quality: p.Quality})
	} else {
		err = png.Encode(w, result)
	}
	return w.data.String(), err
}

// scaleRows crops the source and scales it to the result's width.
//
// It works in strips because scaling the whole image in one call would allocate 32 bytes for each pixel of the intermediate image and could
// not be interrupted. The strips leave no seams because each pass scales only along the length of its strips.
func (p *plan) scaleRows(ctx context.Context, source image.Image) (*image.RGBA, error) {
	background := image.Transparent
	if p.Type == JPEG {
		background = image.White
	}
	rows := image.NewRGBA(image.Rect(0, 0, p.crop.Dx(), strip))
	narrow := image.NewRGBA(image.Rect(0, 0, p.size.X, p.crop.Dy()))
	scaler := draw.CatmullRom.NewScaler(p.size.X, strip, p.crop.Dx(), strip)
	for y := 0; y < p.crop.Dy() && ctx.Err() == nil; y += strip {
		n := min(strip, p.crop.Dy()-y)
		draw.Draw(rows, rows.Rect, background, image.Point{}, draw.Src)
		draw.Draw(rows, rows.Rect, source, p.crop.Min.Add(image.Pt(0, y)), draw.Over)
		scaler.Scale(narrow, image.Rect(0, y, p.size.X, y+n), rows, image.Rect(0, 0, p.crop.Dx(), n), draw.Src, nil)
	}
	return narrow, ctx.Err()
}

// scaleColumns scales the output of scaleRows to the final height and applies the orientation.
func (p *plan) scaleColumns(ctx context.Context, narrow *image.RGBA) (*image.RGBA, error) {
	result := image.NewRGBA(image.Rectangle{Max: image.Pt(p.Size(p.info))})
	columns := image.NewRGBA(image.Rect(0, 0, strip, p.size.Y))
	scaler := draw.CatmullRom.NewScaler(strip, p.size.Y, strip, p.crop.Dy())
	for x := 0; x < p.size.X && ctx.Err() == nil; x += strip {
		used := image.Rect(0, 0, min(strip, p.size.X-x), p.size.Y)
		scaler.Scale(columns, used, narrow, image.Rect(x, 0, x+used.Dx(), p.crop.Dy()), draw.Src, nil)
		draw.NearestNeighbor.Transform(result, p.info.orientation.matrix(p.size, x), columns, used, draw.Src, nil)
	}
	return result, ctx.Err()
}

// orientation describes how to display a stored image: first mirror it, then swap its axes.
type orientation struct{ mirrorX, mirrorY, transpose bool }

// orientations maps EXIF tag values to orientations. The value 1 means that the image is stored upright.
var orientations = map[uint16]orientation{
	2: {mirrorX: true},
	3: {mirrorX: true, mirrorY: true},
	4: {mirrorY: true},
	5: {transpose: true},
	6: {mirrorY: true, transpose: true},
	7: {mirrorX: true, mirrorY: true, transpose: true},
	8: {mirrorX: true, transpose: true},
}

// size converts a stored size to a displayed size, or the reverse.
func (o orientation) size(width, height int) (int, int) {
	if o.transpose {
		return height, width
	}
	return width, height
}

// matrix returns the transformation from a strip's coordinates to display coordinates. The strip starts at column left of an image with the
// given stored size.
func (o orientation) matrix(size image.Point, left int) f64.Aff3 {
	x, y := [3]float64{1, 0, float64(left)}, [3]float64{0, 1, 0}
	if o.mirrorX {
		x = [3]float64{-1, 0, float64(size.X - left)}
	}
	if o.mirrorY {
		y = [3]float64{0, -1, float64(size.Y)}
	}
	if o.transpose {
		x, y = y, x
	}
	return f64.Aff3{x[0], x[1], x[2], y[0], y[1], y[2]}
}

// shortReader is a reader that returns only a few bytes at a time and fails once its context is done. The decoders accept no context, so a
// failed read is the only way to cancel them. With full reads they would buffer 4 KiB, which can hold a hundred JPEG scans or megabytes of
// compressed pixels, and would notice the cancellation much later.
type shortReader struct {
	ctx context.Context
	r   io.Reader
}

func (s shortReader) Read(p []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	return s.r.Read(p[:min(len(p), 32)])
}

// resultWriter collects up to MaxResult bytes. Writes fail once its context is done.
type resultWriter struct {
	ctx  context.Context
	data bytes.Buffer
}

func (w *resultWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	if w.data.Len()+len(p) > MaxResult {
		return 0, tooLarge("The resized image would exceed the limit of %s. Use a smaller image.", textutil.Size(MaxResult))
	}
	return w.data.Write(p)
}
