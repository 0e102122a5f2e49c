package simtest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/storage"
)

// change describes a call, which writes its number to these keys and files and to the log.
type change struct {
	Call   int      `json:"call"`
	Set    []string `json:"set,omitempty"`
	Delete []string `json:"delete,omitempty"`
	Files  []string `json:"files,omitempty"`
}

// program is a fake script that applies a change.
type program struct{}

func (p program) NewVM(func()) (kernel.VM, error) { return p, nil }
func (program) Size() int                         { return 1 }
func (program) Spent() bool                       { return false }
func (program) Close()                            {}

func (program) Call(ctx context.Context, o model.Object, r model.Request) (model.Result, error) {
	if r.Call.Job != nil {
		return model.Result{}, o.Log(storage.Info, "job of "+r.Call.Job.Name, nil)
	}
	var c change
	err := json.Unmarshal(r.Call.Body, &c)
	for _, key := range append(c.Set, writeKey(c.Call)) {
		if err == nil {
			err = o.Set(key, fmt.Append(nil, c.Call))
		}
	}
	for _, key := range c.Delete {
		if err == nil {
			err = o.Delete(key)
		}
	}
	for _, name := range c.Files {
		if err == nil {
			_, err = o.PutFile(ctx, name, "text/plain", fmt.Sprint(c.Call))
		}
	}
	if err == nil {
		err = o.Log(storage.Info, fmt.Sprint("call ", c.Call), nil)
	}
	if err == nil { // due within six seconds, at a unique instant
		name := fmt.Sprint("call ", c.Call)
		due := time.Now().Add(time.Duration(c.Call%6)*time.Second + time.Duration(c.Call*137)*time.Microsecond)
		err = o.Schedule(jobs.Job{Name: name, ID: name, Run: "job", Due: due})
	}
	return model.Result{Status: 200}, err
}

func (program) HasSchedules() bool                  { return false }
func (program) History() *history.Policy            { return &history.Policy{} }
func (program) Recorded() bool                      { return true }
func (program) Schedules() ([]jobs.Schedule, error) { return nil, nil }
