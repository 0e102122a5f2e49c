package api

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func toFile(f *storage.File) apitypes.File {
	info := apitypes.FileInfo{Size: f.Size, Type: f.Type, Hash: f.Hash, Time: apitypes.Time(f.Time)}
	return apitypes.File{Name: f.Name, FileInfo: info}
}

// fileRow is a file or a group of files. For a group, Name is the common prefix, Size is the total size, and Time is the
// newest file's timestamp.
type fileRow struct {
	storage.File
	count   int    // number of files in a group; 0 for a file
	sortKey string // the sort key
}

// files serves GET /api/objects/{id}/files. The cursor is the base64-encoded sort key of the last file or group.
func (x fileHandler) files(ctx context.Context, object id.Object, p args) (*apitypes.FileList, error) {
	pageSize := p.number("limit", math.MaxInt)
	after, err := textCursor(p)
	if err != nil {
		return nil, err
	}
	q := storage.FilesQuery{Object: object, Prefix: p["prefix"]}
	delimiter, newest := p["delimiter"], p["order"] == "newest"
	if delimiter == "" && !newest && pageSize < math.MaxInt {
		q.After, q.Limit = after, pageSize // storage can paginate in this order
	}
	all, more, err := x.listFiles(ctx, q)
	if err != nil {
		return nil, err
	}
	page := groupFiles(all, len(q.Prefix), delimiter)
	for i := range page {
		page[i].sortKey = page[i].Name
		if newest {
			page[i].sortKey = fmt.Sprintf("%016x%s", math.MaxInt64-page[i].Time.UnixMicro(), page[i].Name)
		}
	}
	page = slices.DeleteFunc(page, func(f fileRow) bool { return f.sortKey <= after })
	slices.SortFunc(page, func(a, b fileRow) int { return cmp.Compare(a.sortKey, b.sortKey) })
	if len(page) > pageSize {
		page, more = page[:pageSize], true
	}
	list := &apitypes.FileList{ObjectID: object, Files: []apitypes.File{}}
	if delimiter != "" {
		list.Groups = []apitypes.FileGroup{}
	}
	for i := range page {
		if f := &page[i]; f.count > 0 {
			list.Groups = append(list.Groups, apitypes.FileGroup{Prefix: f.Name, Count: f.count, Size: f.Size, Time: apitypes.Time(f.Time)})
		} else {
			list.Files = append(list.Files, toFile(&f.File))
		}
	}
	list.Count = len(list.Files)
	if more {
		list.NextCursor = cursorOf(page[len(page)-1].sortKey)
	}
	return list, nil
}

// groupFiles merges the files whose names match up to the first delimiter at or after byte offset from. The files must
// be sorted by name.
func groupFiles(files []storage.File, from int, delimiter string) []fileRow {
	rows := make([]fileRow, 0, len(files))
	for _, f := range files {
		i := strings.Index(f.Name[from:], delimiter)
		if delimiter == "" || i < 0 {
			rows = append(rows, fileRow{File: f})
			continue
		}
		name := f.Name[:from+i+len(delimiter)]
		if len(rows) == 0 || rows[len(rows)-1].Name != name {
			rows = append(rows, fileRow{File: storage.File{Name: name}})
		}
		group := &rows[len(rows)-1]
		group.count++
		group.Size += f.Size
		if f.Time.After(group.Time) {
			group.Time = f.Time
		}
	}
	return rows
}
