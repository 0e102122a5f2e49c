package imaging

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"image/gif"
	"io"
	"strings"

	"github.com/bep/imagemeta"
	"golang.org/x/image/riff"
	"golang.org/x/image/webp"
)

// The media types of the supported formats.
const (
	JPEG = "image/jpeg"
	PNG  = "image/png"
	GIF  = "image/gif"
	WebP = "image/webp"
)

const (
	pngSignature = "\x89PNG\r\n\x1a\n"
	exifPrefix   = "Exif\x00\x00"
	maxEXIF      = 64 << 10 // bytes of EXIF data that are searched for the orientation
)

// Info describes an image that is within the limits.
type Info struct {
	Type          string
	Width, Height int // as displayed, that is, after the orientation has been applied

	orientation orientation
	memory      int64 // upper bound on the bytes that the decoder needs
	end         int64 // offset at which the image data of a single-scan JPEG file ends; 0 for other files
}

// header holds the information that can be read from a file's structure without decoding any pixels.
type header struct {
	width, height int64 // as stored
	memory        int64 // see Info; meaningless if the size exceeds the limits
	end           int64 // see Info
	exif          []byte
}

// Inspect returns a task that identifies an image and checks it against the limits, without decoding its pixels.
func Inspect(source Source) *Task[Info] {
	return &Task[Info]{source: source, queue: inspecting, work: inspect}
}

func inspect(_ context.Context, r *bufio.Reader) (Info, error) {
	start, err := r.Peek(12)
	if err != nil && !errors.Is(err, io.EOF) {
		return Info{}, err
	}
	var info Info
	var h header
	switch magic := string(start); {
	case strings.HasPrefix(magic, "\xff\xd8"):
		info.Type, err = JPEG, h.readJPEG(r)
	case strings.HasPrefix(magic, pngSignature):
		info.Type, err = PNG, h.readPNG(r)
	case strings.HasPrefix(magic, "GIF8"):
		info.Type, err = GIF, h.readGIF(r)
	case strings.HasPrefix(magic, "RIFF") && strings.HasSuffix(magic, "WEBP"):
		info.Type, err = WebP, h.readWebP(r)
	default:
		err = badImage("The file is not a JPEG, PNG, GIF or WebP image.")
	}
	switch {
	case err != nil:
		return Info{}, err
	case h.width == 0 || h.height == 0:
		return Info{}, errors.New("the image has no pixels")
	case max(h.width, h.height) > MaxSide || h.width*h.height > MaxPixels:
		return Info{}, tooLarge("The image is %d × %d pixels. The limits are %d megapixels and %d pixels per side. Use a smaller image.",
			h.width, h.height, MaxPixels/1_000_000, MaxSide)
	}
	info.orientation, info.end = orientationIn(h.exif), h.end
	info.Width, info.Height = info.orientation.size(int(h.width), int(h.height))
	info.memory = h.memory + 1<<20 // tables and buffers
	return info, checkMemory(info, info.memory)
}

// JPEG markers, from table B.1 of ITU-T T.81.
const (
	markerBaseline    = 0xc0
	markerExtended    = 0xc1
	markerProgressive = 0xc2
	markerHuffman     = 0xc4
	markerRestart0    = 0xd0
	markerRestart7    = 0xd7
	markerEnd         = 0xd9
	markerScan        = 0xda
	markerEXIF        = 0xe1
	markerAdobe       = 0xee
)

// readJPEG reads every segment that the decoder will see, because even the last segment can affect how much work the decoder does.
//
// If an image consists of a single scan, readJPEG treats the end of that scan as the end of the image, because some phones omit the end
// marker and append other data.
func (h *header) readJPEG(r *bufio.Reader) error {
	if _, err := r.Discard(2); err != nil {
		return err
	}
	offset := int64(2)
	var frame []byte
	var progressive, adobe bool
	buffer := make([]byte, 1<<16)
	for scans := 0; scans <= MaxScans; {
		marker, skipped, err := nextMarker(r)
		if err != nil {
			return err
		}
		if marker == markerEnd {
			return h.parseFrame(frame, progressive, adobe)
		}
		if _, err := io.ReadFull(r, buffer[:2]); err != nil {
			return err
		}
		length := binary.BigEndian.Uint16(buffer) // includes its own two bytes
		if length < 2 {
			return errors.New("invalid segment length")
		}
		segment := buffer[:length-2]
		if _, err := io.ReadFull(r, segment); err != nil {
			return err
		}
		offset += skipped + 2 + int64(length)
		switch marker {
		case markerBaseline, markerExtended, markerProgressive:
			if frame != nil {
				return errors.New("more than one frame")
			}
			frame, progressive = bytes.Clone(segment), marker == markerProgressive
		case markerScan:
			scans++
			if hasAllComponents := len(frame) > 5 && bytes.HasPrefix(segment, frame[5:6]); hasAllComponents && !progressive {
				_, size, err := nextMarker(r)
				if err != nil && !errors.Is(err, io.EOF) {
					return err
				}
				h.end = offset + size
				return h.parseFrame(frame, progressive, adobe)
			}
		case markerEXIF:
			if h.exif == nil && bytes.HasPrefix(segment, []byte(exifPrefix)) {
				h.exif = bytes.Clone(segment)
			}
		case markerAdobe:
			adobe = true
		}
	}
	return tooLarge("The JPEG image has more than %d scans. Save it again with the standard settings.", MaxScans)
}

// nextMarker returns the next marker that starts a segment or ends the image. Like package jpeg, it skips all other bytes.
// It also returns the number of bytes before the marker, or before the error.
func nextMarker(r *bufio.Reader) (marker byte, skipped int64, err error) {
	for {
		data, err := r.ReadSlice(0xff)
		skipped += int64(len(data))
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		} else if err != nil {
			return 0, skipped, err
		}
		for marker = 0xff; marker == 0xff; skipped++ {
			if marker, err = r.ReadByte(); err != nil {
				return 0, skipped, err
			}
		}
		if marker != 0 && (marker < markerRestart0 || marker > markerRestart7) {
			return marker, skipped - 2, nil
		}
	}
}

// parseFrame reads a JPEG frame header: the precision, height, width and number of components, then three bytes per component.
func (h *header) parseFrame(frame []byte, progressive, adobe bool) error {
	if len(frame) < 9 || len(frame) != 6+3*int(frame[5]) {
		return errors.New("no supported frame")
	}
	h.height, h.width = int64(binary.BigEndian.Uint16(frame[1:])), int64(binary.BigEndian.Uint16(frame[3:]))
	// The first component has full resolution. The resolution of the other components is reduced according to their sampling factors.
	var factors []int64
	for i := 7; i < len(frame); i += 3 {
		factors = append(factors, max(1, int64(frame[i]>>4)*int64(frame[i]&0x0f)))
	}
	padded := (h.width + 31) * (h.height + 31) // to whole blocks
	for _, factor := range factors {
		h.memory += padded * factor / factors[0]
	}
	if progressive {
		h.memory *= 5 // the decoder also keeps a 32-bit coefficient for each sample
	}
	if adobe || len(factors) == 4 || frame[6] == 'R' {
		h.memory += 4 * padded // the decoder may convert the image to RGB or CMYK
	}
	return nil
}

func (h *header) readPNG(r *bufio.Reader) error {
	var start struct {
		Signature                           [len(pngSignature)]byte
		Length                              uint32
		Type                                [4]byte
		Width, Height                       uint32
		Depth, Color, Method, Filter, Adam7 uint8
		Checksum                            uint32
	}
	if err := binary.Read(r, binary.BigEndian, &start); err != nil {
		return err
	}
	if string(start.Type[:]) != "IHDR" {
		return errors.New("no IHDR chunk")
	}
	const paletted = 3
	pixelBytes := int64(4) // also for gray, which a tRNS chunk turns into RGBA
	if start.Color == paletted {
		pixelBytes = 1
	} else if start.Depth == 16 {
		pixelBytes = 8
	}
	h.width, h.height = int64(start.Width), int64(start.Height)
	h.memory = pixelBytes * h.width * (h.height + 2)
	if start.Adam7 != 0 {
		h.memory *= 2 // each pass is decoded into an image of its own
	}
	for chunk := make([]byte, 8); ; {
		if _, err := io.ReadFull(r, chunk); err != nil {
			return err
		}
		length := int64(binary.BigEndian.Uint32(chunk))
		switch string(chunk[4:]) {
		case "IDAT": // the specification requires eXIf to come first
			return nil
		case "eXIf":
			return h.readEXIF(io.LimitReader(r, length))
		}
		if _, err := io.CopyN(io.Discard, r, length+4); err != nil {
			return err
		}
	}
}

func (h *header) readGIF(r *bufio.Reader) error {
	config, err := gif.DecodeConfig(r)
	h.width, h.height = int64(config.Width), int64(config.Height)
	h.memory = 2 * h.width * h.height // only the first frame is decoded, and it is copied if it is interlaced
	return err
}

// readWebP reads every chunk, because the EXIF data comes last and because the decoder allocates as much memory as a chunk declares.
func (h *header) readWebP(r *bufio.Reader) error {
	start, _ := r.Peek(64) // DecodeConfig fails if too little was read
	config, err := webp.DecodeConfig(bytes.NewReader(start))
	if err != nil {
		return err
	}
	h.width, h.height = int64(config.Width), int64(config.Height)
	padded := (h.width + 15) * (h.height + 15)
	// A lossless image can define a group of Huffman trees for every 16 pixels, up to the decoder's limit.
	const maxGroups, groupBytes = 2600, 56 << 10
	lossless := 7*padded + min(maxGroups, padded/16)*groupBytes
	_, chunks, err := riff.NewReader(r)
	if err != nil {
		return err
	}
	for {
		id, length, data, err := chunks.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		switch string(id[:]) {
		case "VP8 ":
			h.memory += 2*padded + int64(length)
		case "VP8L":
			h.memory += lossless
		case "ALPH":
			h.memory += lossless + padded
		case "ANIM":
			return badImage("Animated WebP images are not supported. Use a still image.")
		case "EXIF":
			if err := h.readEXIF(data); err != nil {
				return err
			}
		}
		if h.memory > MaxMemory {
			return nil // the image will be refused
		}
	}
}

func (h *header) readEXIF(r io.Reader) (err error) {
	h.exif, err = io.ReadAll(io.LimitReader(r, maxEXIF))
	return err
}

// orientationIn returns the orientation in EXIF data. Like a browser, it treats invalid data as absent.
func orientationIn(exif []byte) (o orientation) {
	if len(exif) == 0 {
		return o
	}
	_, _ = imagemeta.Decode(imagemeta.Options{
		R:               bytes.NewReader(bytes.TrimPrefix(exif, []byte(exifPrefix))),
		ImageFormat:     imagemeta.TIFF, // EXIF data has the structure of a TIFF file
		Sources:         imagemeta.EXIF,
		ShouldHandleTag: func(tag imagemeta.TagInfo) bool { return tag.Namespace == "IFD0" && tag.Tag == "Orientation" },
		HandleTag: func(tag imagemeta.TagInfo) error {
			if value, ok := tag.Value.(uint16); ok {
				o = orientations[value]
			}
			return imagemeta.ErrStopWalking
		},
	})
	return o
}
