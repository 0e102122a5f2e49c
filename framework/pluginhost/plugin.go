package pluginhost

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	goplugin "github.com/hashicorp/go-plugin"

	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/plugin"
)

const (
	startTimeout = 30 * time.Second // from starting a process to the end of its handshake: a machine that boots may be slow
	closeTimeout = 10 * time.Second // for an orderly Close; the process is killed then
	killTimeout  = 2 * time.Second  // for go-plugin to tidy up after a process that is gone
)

// Plugin is one running plugin process.
type Plugin struct {
	Info plugin.Info

	common    kernelside.Common
	storage   *kernelside.StorageClient   // nil for other kinds
	transport *kernelside.TransportClient // nil for other kinds
	cluster   *kernelside.ClusterClient   // nil for other kinds
	client    *goplugin.Client
	cmd       *exec.Cmd
	gone      chan struct{} // closed once the process has ended
	link      *net.UnixConn
	dir       string // for sockets
	log       *sink
}

// start runs a plugin and shakes hands with it. It is not configured yet.
func (h *Host) start(ctx context.Context, s Spec) (*Plugin, error) {
	failed := func(err error) error {
		return fmt.Errorf("the %s plugin %q (%s) did not start: %w", s.Kind, s.Name, s.Command.Path, err)
	}
	if err := s.Command.check(); err != nil {
		return nil, failed(err)
	}
	link, theirs, err := kernelside.NewLink()
	if err != nil {
		return nil, failed(err)
	}
	defer theirs.Close()               //nolint:errcheck // the process has its own descriptor
	exited, theirEnd, err := os.Pipe() // nobody writes: it ends with the process
	if err != nil {
		return nil, failed(errors.Join(err, link.Close()))
	}
	defer theirEnd.Close() //nolint:errcheck // the process has its own descriptor
	p := &Plugin{log: newSink(h.log, s), link: link, dir: h.run.path, gone: make(chan struct{})}
	p.cmd = h.command(s, map[string]*os.File{kernelside.LifelineEnv: h.lifeline, kernelside.LinkEnv: theirs, kernelside.ListenerEnv: s.Listener})
	p.cmd.ExtraFiles = append(p.cmd.ExtraFiles, theirEnd)
	p.client = goplugin.NewClient(&goplugin.ClientConfig{
		HandshakeConfig:  kernelside.Handshake,
		VersionedPlugins: kernelside.Plugins(link, h.run.path),
		AllowedProtocols: []goplugin.Protocol{goplugin.ProtocolGRPC},
		Cmd:              p.cmd,
		SkipHostEnv:      true,
		StartTimeout:     startTimeout,
		Logger:           p.log.logger(),
		GRPCDialOptions:  kernelside.DialOptions(),
	})
	err = p.connect(ctx, s)
	_ = theirEnd.Close() // now the process alone has it
	go func() {
		defer close(p.gone)
		_, _ = exited.Read(make([]byte, 1))
		_ = exited.Close()
		for p.cmd.Process != nil && !p.client.Exited() { // for a moment
			time.Sleep(time.Millisecond)
		}
	}()
	if err != nil {
		p.kill()
		return nil, failed(err)
	}
	return p, nil
}

// connect shakes hands and learns who the plugin is.
func (p *Plugin) connect(ctx context.Context, s Spec) error {
	conn, err := p.client.Client()
	switch { // go-plugin has no values for these
	case err == nil:
	case strings.Contains(err.Error(), "ncompatible API version"):
		return errors.New("it was built for another version of the station; build it again with the module github.com/dbbasic/station of this one")
	case strings.Contains(err.Error(), "Unrecognized remote plugin message"):
		return errors.New("it did not begin as a plugin of this station does: it must call sdk.Serve and print nothing before that")
	default:
		return err
	}
	raw, err := conn.Dispense(string(s.Kind))
	if err != nil {
		return err
	}
	switch c := raw.(type) {
	case *kernelside.StorageClient:
		p.storage, p.common = c, c.Base
	case *kernelside.TransportClient:
		p.transport, p.common = c, c.Base
	case *kernelside.ClusterClient:
		p.cluster, p.common = c, c.Base
	default:
		return fmt.Errorf("kind %q is not one that a station runs as a plugin", s.Kind)
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if p.Info, err = p.common.AskInfo(ctx); err != nil {
		return err
	}
	if p.Info.Kind != s.Kind {
		return fmt.Errorf("it says that it is a %s plugin", p.Info.Kind)
	}
	return nil
}

// Configure tells the plugin what it needs to know.
func (p *Plugin) Configure(ctx context.Context, c plugin.Config) error {
	return p.common.Configure(ctx, c)
}

// Serve lets a transport answer its clients with what station says, until ctx ends. It is called once.
func (p *Plugin) Serve(ctx context.Context, station http.Handler) error {
	at := &net.UnixAddr{Net: "unix", Name: filepath.Join(p.dir, strconv.Itoa(p.PID()))}
	streams, err := net.ListenUnix("unix", at)
	if err != nil {
		return fmt.Errorf("the socket for large bodies: %w", err)
	}
	return p.transport.Serve(ctx, streams, station)
}

// PID is the id of the process.
func (p *Plugin) PID() int { return p.cmd.Process.Pid }

// death says how the process ended, once it is gone.
func (p *Plugin) death() error {
	return fmt.Errorf("its process %d ended: %s", p.PID(), p.cmd.ProcessState)
}

// close ends the plugin in an orderly way, and kills it if it does not end.
func (p *Plugin) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	err := p.common.Close(ctx)
	p.kill()
	return err
}

// kill ends the process and those that it started with SIGKILL, which a frozen one obeys too. go-plugin's
// own Kill asks the plugin first, for which a frozen one lets it wait for ever.
func (p *Plugin) kill() {
	if p.cmd.Process != nil && !p.client.Exited() { // else its number may be another's by now
		_ = syscall.Kill(-p.PID(), syscall.SIGKILL) // the process is gone already, or about to be
	}
	_ = p.link.Close() // who uses it may have closed it already
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.client.Kill() // and its goroutines have read all that the process wrote
		p.log.close()
	}()
	select {
	case <-done:
	case <-time.After(killTimeout):
	}
}

// errSilent is a ping without any answer in time.
var errSilent = fmt.Errorf("no answer within %v", pingTimeout)

// ping asks for the plugin's health. An error is what came instead of it.
func (p *Plugin) ping(ctx context.Context) (plugin.Health, error) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	health, err := p.common.Ping(ctx)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = errSilent
	}
	return health, err
}
