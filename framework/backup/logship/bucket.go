package logship

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/errgroup"
)

const (
	logFolder   = "station-log/"
	pageSize    = 1000 // the most names that S3 returns for one request
	parallelism = 16   // concurrent requests
	listTimeout = 30 * time.Second
)

// Bucket holds the logs of one restic repository in S3. It is safe for concurrent use.
type Bucket struct {
	name   string
	root   string // the repository's path in the bucket; empty, or ends with a slash
	client func() (*minio.Client, error)
}

// NewBucket returns nil unless repository names a restic repository in S3. The bucket reads the same environment variables as restic. Its
// methods report an invalid configuration.
func NewBucket(repository string) *Bucket {
	location, isS3 := strings.CutPrefix(repository, "s3:")
	if !isS3 {
		return nil
	}
	if !strings.Contains(location, "://") {
		location = "https://" + strings.TrimPrefix(location, "//")
	}
	u, err := url.Parse(location)
	if err != nil { // the error would quote any password
		return &Bucket{client: func() (*minio.Client, error) { return nil, errors.New("the destination is not a valid URL") }}
	}
	name, root, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	root = strings.TrimSuffix(path.Join(root, "config"), "config") // as restic builds its names
	return &Bucket{name, root, sync.OnceValues(func() (*minio.Client, error) { return newClient(u) })}
}

func newClient(u *url.URL) (*minio.Client, error) {
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	if files := os.Getenv("RESTIC_CACERT"); files != "" {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		for file := range strings.SplitSeq(files, ",") {
			pem, err := os.ReadFile(file)
			if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
				return nil, fmt.Errorf("RESTIC_CACERT: %w", cmp.Or(err, errors.New(file+" has no certificate")))
			}
		}
	}
	if file := os.Getenv("RESTIC_TLS_CLIENT_CERT"); file != "" {
		pair, err := tls.LoadX509KeyPair(file, file)
		if err != nil {
			return nil, fmt.Errorf("RESTIC_TLS_CLIENT_CERT: %w", err)
		}
		transport.TLSClientConfig.Certificates = []tls.Certificate{pair}
	}
	keys := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, &credentials.IAM{}}
	return minio.New(u.Host, &minio.Options{
		Creds:      credentials.NewChainCredentials(keys),
		Secure:     u.Scheme != "http",
		Region:     os.Getenv("AWS_DEFAULT_REGION"),
		Transport:  transport,
		MaxRetries: 3,
	})
}

// transferTime returns the time limit for a request, which must transfer at least 32 KiB a second.
func transferTime(size int) time.Duration { return time.Duration(10+size>>15) * time.Second }

// put stores a piece with a plain PUT, which every provider supports.
func (b *Bucket) put(ctx context.Context, p piece, sealed []byte) error {
	client, err := b.client()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, transferTime(len(sealed)))
	defer cancel()
	_, err = client.PutObject(ctx, b.name, b.root+logFolder+p.String(), bytes.NewReader(sealed), int64(len(sealed)),
		minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true, SendContentMd5: true})
	return err
}

// get returns a sealed piece, or nil if it does not exist or has been moved to an archive storage class.
func (b *Bucket) get(ctx context.Context, p piece) ([]byte, error) {
	client, err := b.client()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, transferTime(maxPiece))
	defer cancel()
	r, _, _, err := minio.Core{Client: client}.GetObject(ctx, b.name, b.root+logFolder+p.String(), minio.GetObjectOptions{})
	if code := minio.ToErrorResponse(err).Code; code == minio.NoSuchKey || code == "InvalidObjectState" {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer r.Close() //nolint:errcheck // read-only
	return io.ReadAll(io.LimitReader(r, 2*maxPiece))
}

// list returns up to limit names of files and subfolders in a folder of the repository, sorted, and starting after the given name.
func (b *Bucket) list(ctx context.Context, folder, after string, limit int) (names []string, err error) {
	client, err := b.client()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	q := minio.ListObjectsOptions{Prefix: b.root + folder}
	if after != "" {
		q.StartAfter = q.Prefix + after
	}
	for o := range client.ListObjectsIter(ctx, b.name, q) {
		if o.Err != nil {
			return nil, o.Err
		}
		name, _, _ := strings.Cut(strings.TrimPrefix(o.Key, q.Prefix), "/")
		if name > after {
			names = append(names, name)
		}
		if len(names) == limit {
			break
		}
	}
	slices.Sort(names)
	return slices.Compact(names), ctx.Err()
}

// Snapshots returns the sorted IDs of the repository's snapshots. It costs much less than running restic.
func (b *Bucket) Snapshots(ctx context.Context) ([]string, error) {
	return b.list(ctx, "snapshots/", "", math.MaxInt)
}

// page returns some of a stream's pieces in order, starting at a number. If more is set, the next page starts at the last piece's number.
func (b *Bucket) page(ctx context.Context, stream string, from int) (pieces []piece, more bool, err error) {
	names, err := b.list(ctx, logFolder+stream+"/", fmt.Sprintf("%010d", from), pageSize)
	for _, name := range names {
		if p, ok := parsePiece(stream + "/" + name); ok {
			pieces = append(pieces, p)
		}
	}
	return pieces, len(names) == pageSize && len(pieces) > 0 && pieces[len(pieces)-1].number > from, err
}

// Extent describes the pieces that a stream has in the bucket.
type Extent struct {
	First int       // the number of the first piece
	Next  int       // the number after the last piece
	Until time.Time // the time of the last piece
}

// Has reports whether the extent includes a span of its stream.
func (e Extent) Has(s Span) bool { return e.First <= s.First && s.Last < e.Next }

// Streams returns the extent of each stream, by name.
func (b *Bucket) Streams(ctx context.Context) (map[string]Extent, error) {
	names, err := b.list(ctx, logFolder, "", math.MaxInt)
	if err != nil {
		return nil, err
	}
	extents := make([]Extent, len(names))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelism)
	for i, name := range names {
		group.Go(func() (err error) {
			extents[i], err = b.extent(ctx, name)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	all := map[string]Extent{}
	for i, e := range extents {
		if e.Next > 0 {
			all[names[i]] = e
		}
	}
	return all, nil
}

// extent finds the end of a stream by exponential search, because a month's log can have millions of pieces.
func (b *Bucket) extent(ctx context.Context, stream string) (e Extent, err error) {
	for from, beyond, step := 0, math.MaxInt, pageSize; e.Next < beyond; from = e.Next + min(step, (beyond-e.Next)/2) {
		page, more, err := b.page(ctx, stream, from)
		if err != nil {
			return Extent{}, err
		}
		if len(page) == 0 {
			beyond = from
			continue
		}
		last := page[len(page)-1]
		e.Until, e.Next = last.time, last.number+1
		if from == 0 {
			e.First = page[0].number
		}
		if !more {
			break
		}
		step = min(4*step, 1<<24)
	}
	return e, nil
}

// Trim deletes the pieces that none of the given backups needs. It spares a stream without a backup that has been written since the given
// time, because that backup may still be running.
func (b *Bucket) Trim(ctx context.Context, backups []Span, since time.Time) error {
	streams, err := b.Streams(ctx)
	for name, e := range streams {
		needed, spared := e.Next, e.Until.After(since)
		for _, s := range backups {
			if s.Stream == name {
				needed, spared = min(needed, s.First), false
			}
		}
		if !spared && err == nil {
			err = b.removeBefore(ctx, name, needed)
		}
	}
	return err
}

func (b *Bucket) removeBefore(ctx context.Context, stream string, number int) error {
	client, err := b.client()
	if err != nil {
		return err
	}
	for from := 0; from < number; {
		page, more, err := b.page(ctx, stream, from)
		objects := make(chan minio.ObjectInfo, len(page))
		for _, p := range page {
			from = p.number
			if p.number < number {
				objects <- minio.ObjectInfo{Key: b.root + logFolder + p.String()}
			}
		}
		close(objects)
		for failure := range client.RemoveObjects(ctx, b.name, objects, minio.RemoveObjectsOptions{}) {
			err = cmp.Or(err, failure.Err)
		}
		if err != nil || !more {
			return err
		}
	}
	return nil
}
