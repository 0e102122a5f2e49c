//go:build browser

package browser_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// chatHost is the host name in the nginx guide.
const chatHost = "shop.example.com"

// deployChat deploys a new version of the chat recipe from a project folder.
func deployChat(t *testing.T, project, station string) {
	t.Helper()
	scripts := filepath.Join(project, "scripts")
	if err := os.RemoveAll(scripts); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(scripts, "lib"), os.DirFS(filepath.Join(bundledScripts(t), "lib"))); err != nil {
		t.Fatal(err)
	}
	for _, b := range stationtest.CodeBlocks(t, "docs/recipes/chat") {
		b.Text = strings.Replace(b.Text, "object.mounts", fmt.Sprintf("object.host = %q\nobject.mounts", chatHost), 1)
		b.Text = strings.Replace(b.Text, "object.instances", "-- "+rand.Text()+"\nobject.instances", 1)
		stationtest.WriteBlock(t, scripts, b)
	}
	stationtest.Shell(t, project, station, "station deploy --yes")
}

// chatRoom is the chat recipe, open in two browsers.
type chatRoom struct {
	t     *testing.T
	pages []visitor
}

func joinChat(t *testing.T, url string, ada, bob visitor) chatRoom {
	t.Helper()
	ada.open(url)
	ada.fill("Your name", "Ada\r")
	waitForElementText(t, ada.ctx, "#users", "Ada")
	bob.open(url)
	bob.fill("Your name", "Bob\r")
	room := chatRoom{t, []visitor{ada, bob}}
	room.talk("<b>hello</b>")
	return room
}

// talk checks that both pages show both users and each other's messages.
func (c chatRoom) talk(text string) {
	c.t.Helper()
	for i, v := range c.pages {
		v.waitForText("Connected")
		waitForElementText(c.t, v.ctx, "#users", "Ada, Bob")
		v.fill("Your message", fmt.Sprintf("%s %d\r", text, i))
		c.pages[1-i].waitForText(fmt.Sprintf("%s %d", text, i))
	}
}

// interrupt calls run, which must close the sockets, and checks that the pages reconnect and reload the stored messages.
func (c chatRoom) interrupt(what string, run func()) {
	c.t.Helper()
	for _, v := range c.pages {
		do(c.t, v.ctx, chromedp.Evaluate[chromedp.Void](`document.querySelector("[role=log]").replaceChildren()`))
	}
	run()
	for _, v := range c.pages {
		v.waitForText("Ada: <b>hello</b> 0")
	}
	c.talk("after " + what)
}

// leave checks that Ada sees Bob go.
func (c chatRoom) leave() {
	c.t.Helper()
	do(c.t, c.pages[1].ctx, navigate("about:blank"))
	waitForElementText(c.t, c.pages[0].ctx, "#users", "Ada")
}

// TestChatInTwoBrowsers runs the chat with Ada on built-in HTTPS and Bob behind nginx, as the guide configures it.
func TestChatInTwoBrowsers(t *testing.T) {
	t.Parallel()
	work, _ := stationtest.WorkDir(t)
	project, plain, proxy := t.TempDir(), stationtest.FreeAddress(t), stationtest.FreeAddress(t)
	settings := fmt.Sprintf("watch = false\ntransport \"http\" {\n listen = %q\n serves = \"objects\"\n}", plain)
	s := stationtest.LaunchHTTPS(t, work, settings, chatHost)
	stationtest.ThroughNginx(t, strings.NewReplacer("listen 443", "listen "+proxy, "127.0.0.1:8080", plain,
		"/etc/letsencrypt/live/"+chatHost, work, "fullchain.pem", "cert.pem", "privkey.pem", "key.pem",
	).Replace(stationtest.DeployBlock(t, "nginx", "proxy_pass")))
	deployChat(t, project, s.URL)
	through := func(address string) visitor {
		return newVisitor(t, chromedp.IgnoreCertErrors, chromedp.Flag("no-proxy-server", true),
			chromedp.Flag("host-resolver-rules", "MAP "+chatHost+" "+address))
	}
	room := joinChat(t, "https://"+chatHost, through(s.Addr), through(proxy))
	room.interrupt("a deployment", func() { deployChat(t, project, s.URL) })
	room.interrupt("killing the transports", func() {
		plugins, err := stationtest.Children(s.Cmd.Process.Pid)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range plugins {
			if strings.Contains(p.Args[len(p.Args)-1], "http") {
				if err := syscall.Kill(p.PID, syscall.SIGKILL); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
	room.leave()
	s.Shutdown()
	if strings.Contains(s.Logs.String(), "shutdown timed out") {
		t.Error("the open socket delayed the shutdown")
	}
}

// TestChatSurvivesFailover checks that the chat keeps working through a forwarding station while the room's home changes.
func TestChatSurvivesFailover(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	front, first, second := c.Members[0], c.Members[1], c.Members[2]
	ada, bob := newVisitor(t), newVisitor(t)
	deployChat(t, t.TempDir(), front.URL)
	testenv.Until(t, "all stations serve the chat", func() bool {
		return c.Request("GET", first, "/objects/chat", "").Status == 200 && c.Request("GET", second, "/objects/chat", "").Status == 200
	})
	c.Move(t, "chat", front) // so that the stations have nothing to balance
	c.Move(t, "room", first)
	room := joinChat(t, stationtest.SiteURL("chat", front.URL), ada, bob)
	room.interrupt("a move", func() { c.Move(t, "room", second) })
	room.interrupt("a failover", second.Kill)
	room.leave()
}

// socketExamples starts a station with the script in the WebSocket reference, and returns the page's JavaScript examples.
func socketExamples(t *testing.T) (s *stationtest.Station, examples []string) {
	t.Helper()
	blocks := stationtest.CodeBlocks(t, "docs/reference/lua/websockets.md")
	for _, b := range blocks {
		if b.Language == "js" {
			examples = append(examples, b.Text)
		}
	}
	page := `<script>
  const seen = [], sockets = []
  console.log = data => seen.push(data)
  window.WebSocket = class extends WebSocket { constructor(...args) { super(...args); sockets.push(this) } }
</script><script type="module">` + examples[0] + `window.send = send</script>`
	return stationtest.StartWithScripts(t, "lobby", blocks[0].Text+"function GET() return [["+page+"]], 200, 'text/html' end"), examples
}

// TestSocketRenewal checks that listen replaces an old socket without leaving the list of listeners or losing a message.
func TestSocketRenewal(t *testing.T) {
	t.Parallel()
	ctx := browser(t)
	s, _ := socketExamples(t)
	site := stationtest.SiteURL("lobby", s.URL)
	do(t, ctx, navigate(site))
	waitForCondition(t, ctx, "the reply has arrived", `seen[0]?.[0].data.name == "ada"`)
	bob := stationtest.Connect(t, site+"/live?name=bob").Want("count")
	do(t, ctx, chromedp.Evaluate[chromedp.Void](`
		const later = Date.now() + 9 * 60000 + 1
		Date.now = () => later
		sockets[0].onmessage({ data: '{"event":"ping"}' })
		void send({ text: "during" })`))
	waitForCondition(t, ctx, "the socket is replaced", `sockets.map(s => s.readyState).join() == "3,1"`)
	bothListen := func() bool {
		return strings.Contains(string(s.Fetch("GET", "/metrics", nil, 200)), "\nstation_listeners 2\n")
	}
	testenv.Until(t, "the close function has run", bothListen)
	do(t, ctx, chromedp.Evaluate[chromedp.Void](`void send([]).catch(error => send({ text: error.code }))`))
	bob.Want("during", "bad_json")

	do(t, ctx, navigate("about:blank"))
	bob.Want(`{"left":"ada"}`)
	do(t, ctx, navigateBy("history.back()"))
	testenv.Until(t, "the page reconnects after the Back button", bothListen)
	s.Shutdown()
}

// TestSocketFromNode runs the reference's example with the npm package ws.
func TestSocketFromNode(t *testing.T) {
	t.Parallel()
	s, examples := socketExamples(t)
	example := strings.Replace(examples[1], "//127.0.0.1:8001", strings.TrimPrefix(s.URL, "http:"), 1)
	script := "const WebSocket = require('ws')\n" + example + `
		socket.on("message", data => data.includes("Hello") && socket.ping())
		socket.on("pong", () => socket.send("{}", { mask: false })) // violates the protocol
		socket.on("close", code => console.log(String(code)))`
	node := exec.CommandContext(t.Context(), testenv.Program(t, "node"), "-e", script)
	node.Dir = npmInstall(t, "ws@8.18.3")
	const want = `{"count":0} {"from":"ada","n":1,"text":"Hello"} 1002`
	if out, err := node.CombinedOutput(); strings.Join(strings.Fields(string(out)), " ") != want {
		t.Errorf("got %s, %v; want %s", out, err, want)
	}
	s.Shutdown()
}
