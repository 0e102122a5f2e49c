package api

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
	"github.com/dbbasic/station/sdk/transport"
)

const socketScript = `object.access = "public"
function GET() return events.subscribe("all", nil, { message = "said", close = "left" }) end
function POST() return "the POST handler" end
function PUT() return #events.listeners("all") .. " present, " .. state.get("left", 0) .. " left" end
function said(message) return message.echo end
function left() state.incr("left") end`

// openSocket acts as a transport. It returns the stream, and the header that messages need.
func (s *station) openSocket(t *testing.T) (*eventReader, string) {
	t.Helper()
	stream := s.follow(t, "/objects/room", "Upgrade: websocket")
	stream.want(event{name: "start", data: "null"})
	return stream, transport.ListenerHeader + ": " + stream.header.Get(transport.ListenerHeader)
}

func TestSocketMessageNeedsSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, []id.Station{"a", "b"}, "room.lua", socketScript)
		c.move("room", "b")
		s := c.stations["a"]
		stream, secret := s.openSocket(t)
		for _, forged := range []string{secret + "x", secret[:strings.LastIndex(secret, " ")], transport.ListenerHeader + ": room all"} {
			if got := s.do("POST", "/objects/room", `{"echo": 1}`, forged); !strings.Contains(got.body, "listener_closed") {
				t.Errorf("%s: got %d %s", forged, got.StatusCode, got.body)
			}
		}
		s.do("POST", "/objects/room", `{"echo": 2}`, secret).want(t, 202, "")
		stream.want(event{name: "reply", data: "2"})
	})
}

func TestExpiredListenerLingers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "room.lua", socketScript)
		stream := s.follow(t, "/objects/room")
		for more := true; more; {
			_, more = stream.next()
		}
		time.Sleep(events.Linger - time.Second)
		s.do("PUT", "/objects/room", "").want(t, 200, "1 present, 0 left")
		time.Sleep(2 * time.Second)
		s.do("PUT", "/objects/room", "").want(t, 200, "0 present, 1 left")
	})
}

// TestRefusedListenerLeaves checks that the close function runs whenever the handler has subscribed.
func TestRefusedListenerLeaves(t *testing.T) {
	s := open(t, "room.lua", socketScript)
	s.Handler.(*frontend).Listeners = events.NewQuota(events.Limits{})
	s.do("GET", "/objects/room", "").wantError(t, 429, "listener_limit")
	s.do("PUT", "/objects/room", "").want(t, 200, "0 present, 1 left")
}

// TestRestoreSkipsCloseFunctions restores a tenant while two absent rooms have sockets. Only one of the rooms is in the backup.
func TestRestoreSkipsCloseFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "team.lua", mountingTeam, "room.lua", "object.instances = { max = 9 } "+socketScript+" PATCH = left")
		s.do("POST", "/api/objects/team:ada/create", "")
		s.do("PATCH", "/objects/room:team.ada.deleted", "").wantStatus(t, 204)
		file := s.do("GET", "/api/backup", "").body
		s.do("DELETE", "/api/objects/room:team.ada.deleted", "").wantStatus(t, 200)
		for _, room := range []string{"deleted", "unwritten"} {
			s.follow(t, "/objects/room:team.ada."+room, "Upgrade: websocket").want(event{name: "start", data: "null"})
		}
		o := backup.RestoreOptions{Only: "team:ada", Replace: true}
		_, err := s.parts.Backups.Restore(t.Context(), strings.NewReader(file), o)
		must(t, err)
		time.Sleep(closeAttempts * time.Second)
		s.do("PUT", "/objects/room:team.ada.deleted", "").want(t, 200, "0 present, 1 left")
		s.do("PUT", "/objects/room:team.ada.unwritten", "").want(t, 200, "0 present, 0 left")
	})
}

func TestSocketMessageRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "room.lua", socketScript).at(Serving{ObjectsOnly: true, Rate: 1})
		_, secret := s.openSocket(t)
		began := time.Now()
		for range (burst + 2) * messagesPerRequest {
			s.do("POST", "/objects/room", "{}", secret).want(t, 202, "")
		}
		s.do("POST", "/objects/room", "").want(t, 200, "the POST handler")
		if took := time.Since(began).Round(time.Second); took != 2*time.Second {
			t.Errorf("the messages and a request took %v, want 2s", took)
		}
	})
}

// TestStreamDropsItsCall checks that an open stream does not keep the parsed query, which is 16 times as large as this URL.
func TestStreamDropsItsCall(t *testing.T) {
	const streams = 50
	s := open(t, "room.lua", socketScript)
	url := "/objects/room?" + strings.Repeat("&a", maxFields)
	s.follow(t, url).want(event{name: "start", data: "null"})
	before := testenv.LiveHeap()
	for range streams {
		s.follow(t, url).want(event{name: "start", data: "null"})
	}
	if each := (testenv.LiveHeap() - before) / streams; each > 8*len(url) {
		t.Errorf("a stream holds %d bytes for a URL of %d", each, len(url))
	}
}
