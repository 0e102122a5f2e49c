//go:build external

package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/dbbasic/station/sdk/transport"
	"github.com/dbbasic/station/sdk/transport/transporttest"
)

// TestContract runs the transport conformance suite.
func TestContract(t *testing.T) {
	t.Parallel() // one check takes 10 s
	address := broker(t)
	transporttest.Run(t, transporttest.Harness{
		New:        func() transport.Transport { return transport.New(info, configure) },
		Options:    map[string]string{"broker": address},
		Client:     func(transporttest.Dial) http.RoundTripper { return client(address) },
		NoListener: true,
		MaxBody:    maxBody,
	})
}

// broker starts a Mosquitto MQTT broker and returns its address.
func broker(t *testing.T) string {
	t.Helper()
	program, err := exec.LookPath("mosquitto")
	if err != nil {
		program = "/usr/sbin/mosquitto" // Debian's location, which may not be on PATH
	}
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("this test needs the Mosquitto broker; install it: %v", err)
	}
	for range 10 { // another program may take the port first
		address := freeAddress(t)
		_, port, _ := net.SplitHostPort(address) // the address always has a port
		settings := filepath.Join(t.TempDir(), "mosquitto.conf")
		text := "listener " + port + " 127.0.0.1\nallow_anonymous true\nmax_queued_messages 0\n"
		if err := os.WriteFile(settings, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(program, "-c", settings)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan struct{})
		go func() {
			_ = cmd.Wait() // always fails, because the test kills the broker
			close(ended)
		}()
		if waitForBroker(address, ended) {
			t.Cleanup(func() {
				_ = cmd.Process.Kill()
				<-ended
			})
			return address
		}
	}
	t.Fatal("Mosquitto did not start")
	return ""
}

func freeAddress(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close() //nolint:errcheck // the listener was never used
	return ln.Addr().String()
}

// waitForBroker waits until a broker responds at address. It returns false if the process exits first.
func waitForBroker(address string, ended <-chan struct{}) bool {
	for {
		if conn, err := net.Dial("tcp", address); err == nil {
			_ = conn.SetDeadline(time.Now().Add(time.Second)) // another program may be listening on the port
			response := make([]byte, 4)
			_, err = conn.Write([]byte("\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00")) // CONNECT
			if err == nil {
				_, err = io.ReadFull(conn, response)
			}
			_ = conn.Close()                       // the connection was only a probe
			if err == nil && response[0] == 0x20 { // CONNACK
				return true
			}
		}
		select {
		case <-ended:
			return false
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// client is the address of a broker. It sends each request over a new connection.
type client string

var clients atomic.Int64

func (c client) RoundTrip(r *http.Request) (*http.Response, error) {
	conn, err := (&net.Dialer{}).DialContext(r.Context(), "tcp", string(c))
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // the outcome is already known
	responses := make(chan *paho.Publish, 1)
	m := paho.NewClient(paho.ClientConfig{Conn: conn, OnPublishReceived: []func(paho.PublishReceived) (bool, error){
		func(p paho.PublishReceived) (bool, error) { responses <- p.Packet; return true, nil }}})
	if _, err := m.Connect(r.Context(), &paho.Connect{CleanStart: true}); err != nil {
		return nil, err
	}
	name := fmt.Sprint("responses/", clients.Add(1))
	if _, err := m.Subscribe(r.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: name}}}); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	request := &paho.PublishProperties{ResponseTopic: name, CorrelationData: []byte(name)}
	request.User.Add("method", r.Method)
	for key, values := range r.Header {
		for _, v := range values {
			request.User.Add(key, v)
		}
	}
	message := &paho.Publish{Topic: "station" + r.URL.RequestURI(), Payload: body, Properties: request}
	if _, err := m.Publish(r.Context(), message); err != nil {
		return nil, err
	}
	select {
	case a := <-responses:
		return response(a, name)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// response converts an MQTT response to an http.Response.
func response(a *paho.Publish, correlation string) (*http.Response, error) {
	status, err := strconv.Atoi(a.Properties.User.Get("status"))
	if err != nil || string(a.Properties.CorrelationData) != correlation {
		return nil, fmt.Errorf("request %s: unexpected response properties %+v", correlation, a.Properties)
	}
	res := &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(string(a.Payload)))}
	for _, u := range a.Properties.User {
		if u.Key != "status" {
			res.Header.Add(u.Key, u.Value)
		}
	}
	return res, nil
}
