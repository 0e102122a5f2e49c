// Transport-https is a transport plugin that serves HTTPS with the operator's certificate.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/dbbasic/station/sdk"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/transport"
)

var info = plugin.Info{Name: "https", Version: "0.1.0", Options: plugin.Schema{
	{Name: "certificate", Type: plugin.String, Default: "cert.pem", Doc: "Path to the certificate file, in PEM format."},
	{Name: "key", Type: plugin.String, Default: "key.pem", Doc: "Path to the private key file, in PEM format."},
}}

func main() { sdk.Serve(transport.New(info, configure)) }

func configure(options plugin.Values) (transport.Serve, error) {
	cert, err := tls.LoadX509KeyPair(options.String("certificate"), options.String("key"))
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, ln net.Listener, station http.Handler) error {
		if ln == nil {
			return errors.New("no listen address is set; add one, such as listen = \"127.0.0.1:8443\"")
		}
		server := &http.Server{Handler: station, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
		failed := make(chan error, 1)
		go func() {
			failed <- server.Serve(tls.NewListener(ln, &tls.Config{Certificates: []tls.Certificate{cert}}))
		}()
		select {
		case err := <-failed:
			return err
		case <-ctx.Done(): // the station is shutting down
		}
		drain, cancel := context.WithTimeout(context.Background(), transport.DrainTime)
		defer cancel()
		if server.Shutdown(drain) != nil {
			return server.Close()
		}
		return nil
	}, nil
}
