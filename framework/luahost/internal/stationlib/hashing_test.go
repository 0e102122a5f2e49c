package stationlib_test

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/internal/stationlib"
	"github.com/dbbasic/station/framework/model"
)

// hashingObject has the methods that a password hash needs.
type hashingObject struct {
	model.Object
	urgent bool
}

func (o hashingObject) Urgent() bool        { return o.urgent }
func (hashingObject) ExcludeWait(time.Time) {}

// TestHashingOrder checks whether a call gets the next hash, although a rival asks for one later and then keeps it.
func TestHashingOrder(t *testing.T) {
	program, err := luahost.Compile([]byte(`
function GET() return crypto.verify_password("p", "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA") end`))
	if err != nil {
		t.Fatal(err)
	}
	own, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	for name, c := range map[string]struct {
		urgent, rerun bool
		wantFirst     bool
	}{
		"ordinary":    {},
		"lock holder": {urgent: true, wantFirst: true},
		"rerun":       {rerun: true, wantFirst: true},
	} {
		for _, rival := range []netip.Addr{own, other} {
			t.Run(name+"/"+rival.String(), func(t *testing.T) {
				vm, err := program.NewVM(luahost.DefaultLimits(), nil)
				if err != nil {
					t.Fatal(err)
				}
				defer vm.Close()
				synctest.Test(t, func(t *testing.T) {
					q, ended := fairqueue.New(0, 10), make(chan error, 1)
					stationlib.SetHashing(t, q)
					go func() {
						call := model.Call{Object: "site", Method: "GET", Origin: own, Rerun: c.rerun}
						_, err := vm.Call(t.Context(), hashingObject{urgent: c.urgent}, model.Request{Call: call})
						ended <- err
					}()
					synctest.Wait()
					go func() { _ = q.Acquire(t.Context(), fairqueue.Caller{Group: "site", Client: rival}) }()
					synctest.Wait()
					q.Release()
					synctest.Wait()
					if first := len(ended) > 0; first != c.wantFirst {
						t.Errorf("the call went first: %v, want %v", first, c.wantFirst)
					}
					q.Release()
					if err := <-ended; err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}
