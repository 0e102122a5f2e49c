// Transport-mqtt is a transport plugin that receives requests from an MQTT 5 broker and publishes each response to the
// request's response topic. README.md explains how to send requests.
package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/paho"
	"golang.org/x/sync/semaphore"

	"github.com/dbbasic/station/sdk"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/transport"
)

const (
	maxBody     = 1 << 20 // maximum size of a request or response body, in bytes
	maxRequests = 100     // maximum number of concurrent requests; additional requests are dropped
)

var info = plugin.Info{Name: "mqtt", Version: "0.1.0", Options: plugin.Schema{
	{Name: "broker", Type: plugin.String, Default: "127.0.0.1:1883", Doc: "Address of the MQTT 5 broker, as HOST:PORT."},
}}

func main() { sdk.Serve(transport.New(info, configure)) }

func configure(options plugin.Values) (transport.Serve, error) {
	return func(ctx context.Context, _ net.Listener, station http.Handler) error {
		conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, "tcp", options.String("broker"))
		if err != nil {
			return err // the station restarts the plugin until the broker is reachable
		}
		inFlight, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		requests := semaphore.NewWeighted(maxRequests)
		client := paho.NewClient(paho.ClientConfig{Conn: conn, OnPublishReceived: []func(paho.PublishReceived) (bool, error){
			func(p paho.PublishReceived) (bool, error) {
				accepted := requests.TryAcquire(1)
				if accepted {
					go func() { defer requests.Release(1); respond(inFlight, p, station) }()
				}
				return accepted, nil
			},
		}})
		packet := uint32(maxBody + 64<<10) // allows extra space for the topic and properties
		// Some brokers drop user properties unless RequestProblemInfo is set.
		limits := &paho.ConnectProperties{MaximumPacketSize: &packet, RequestProblemInfo: true}
		if _, err := client.Connect(ctx, &paho.Connect{CleanStart: true, KeepAlive: 30, Properties: limits}); err != nil {
			return err
		}
		all := []paho.SubscribeOptions{{Topic: "station/#", NoLocal: true, RetainHandling: 2}}
		if _, err := client.Subscribe(ctx, &paho.Subscribe{Subscriptions: all}); err != nil {
			return err
		}
		select {
		case <-client.Done():
			return errors.New("the broker closed the connection")
		case <-ctx.Done(): // the station is shutting down
		}
		time.AfterFunc(transport.DrainTime, cancel)
		// Acquiring every slot waits for the requests in flight and keeps new ones from starting.
		err = requests.Acquire(context.WithoutCancel(ctx), maxRequests)
		return errors.Join(err, client.Disconnect(&paho.Disconnect{}))
	}, nil
}

// respond passes a message to the station as a request. If the message has a response topic, the response is
// published to that topic.
func respond(ctx context.Context, p paho.PublishReceived, station http.Handler) {
	request, url := p.Packet.Properties, "http://localhost"+strings.TrimPrefix(p.Packet.Topic, "station")
	r, err := http.NewRequestWithContext(ctx, cmp.Or(request.User.Get("method"), "POST"), url, bytes.NewReader(p.Packet.Payload))
	if err != nil {
		slog.Warn("message is not a valid request", "topic", p.Packet.Topic, "error", err)
		return
	}
	for _, u := range request.User {
		r.Header.Add(u.Key, u.Value)
	}
	r.Header.Del("method")
	res := transport.Do(station, r, maxBody)
	if request.ResponseTopic == "" {
		return
	}
	properties := &paho.PublishProperties{CorrelationData: request.CorrelationData}
	properties.User.Add("status", strconv.Itoa(res.Status))
	for name, values := range res.Header {
		for _, v := range values {
			properties.User.Add(name, v)
		}
	}
	reply := &paho.Publish{Topic: request.ResponseTopic, Payload: res.Body, Properties: properties}
	if _, err := p.Client.Publish(ctx, reply); err != nil {
		slog.Warn("failed to publish response", "topic", request.ResponseTopic, "error", err)
	}
}
