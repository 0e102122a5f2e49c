// Package kernelside is for the station's kernel alone; a plugin calls sdk.Serve
// instead. It has what the kernel needs to start the process of a plugin and to talk to it,
// and to pass requests on to other stations.
package kernelside

import (
	"context"
	"net"
	"net/http"
	"os"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/internal/clusterrpc"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/internal/storagerpc"
	"github.com/dbbasic/station/sdk/internal/transportrpc"
	"github.com/dbbasic/station/sdk/storage"
)

// ProtocolVersion is the version of the contracts. A kernel and a plugin that
// share none refuse each other at the handshake, and say which they have.
const ProtocolVersion = 11

// Handshake tells a plugin that a station started it. It is no secret.
var Handshake = goplugin.HandshakeConfig{
	ProtocolVersion:  ProtocolVersion,
	MagicCookieKey:   "STATION_PLUGIN",
	MagicCookieValue: "1b7a4f0e-5c0d-4a54-9a1f-6f7f3c1de0aa",
}

// NewLink gives the two ends of the connection over which a kernel and one plugin
// process exchange what is called all the time: the kernel's for Plugins, and the
// one that the process gets, see LinkEnv.
func NewLink() (kernel *net.UnixConn, plugin *os.File, err error) { return pluginrpc.NewLink() }

// Plugins are the kernel's sides of all contracts, by protocol version, for a plugin
// process with the other end of the link. Sockets go into dir, a private folder.
func Plugins(link *net.UnixConn, dir string) map[int]goplugin.PluginSet {
	return map[int]goplugin.PluginSet{ProtocolVersion: {
		storagerpc.PluginName:   &storagerpc.Plugin{Link: link},
		transportrpc.PluginName: &transportrpc.Plugin{Link: link},
		clusterrpc.PluginName:   &clusterrpc.Plugin{Dir: dir},
	}}
}

type (
	// Common is what the clients of all plugins have in common.
	Common = pluginrpc.Base
	// StorageClient is what go-plugin gives for a storage.
	StorageClient = storagerpc.Client
	// TransportClient is what go-plugin gives for a transport.
	TransportClient = transportrpc.Client
	// ClusterClient is what go-plugin gives for a cluster plugin.
	ClusterClient = clusterrpc.Client

	// StorageCalls ask the storage, whichever process that is now.
	StorageCalls = storagerpc.Calls
	// ClusterCalls ask the cluster plugin, whichever process that is now.
	ClusterCalls = clusterrpc.Calls
)

// DialOptions are the gRPC options of a kernel's connection to a plugin.
func DialOptions() []grpc.DialOption { return pluginrpc.DialOptions() }

// The environment variables with which the kernel names the files that it
// passes to a plugin.
const (
	// LifelineEnv is the descriptor of a pipe that reaches its end when the kernel is gone.
	LifelineEnv = "STATION_LIFELINE_FD"
	// ListenerEnv is the descriptor of the socket on which a transport answers.
	ListenerEnv = "STATION_LISTENER_FD"
	// LinkEnv is the descriptor of the plugin's end of NewLink.
	LinkEnv = "STATION_LINK_FD"
)

// Peer passes requests on to another station.
type Peer = transportrpc.Peer

// NewPeer gives the Peer over a connection at whose other end ServePeer answers, and which it takes
// for itself. Streams opens a further connection to the same station, for a body or an answer that
// is large or goes on; the other station gives it to Streams.Accept.
func NewPeer(link net.Conn, streams func(context.Context) (net.Conn, error)) *Peer {
	return transportrpc.NewPeer(link, streams)
}

// Streams are the further connections that other stations open. One serves for all of them.
type Streams = transportrpc.Streams

// NewStreams gives Streams that have none yet.
func NewStreams() *Streams { return transportrpc.NewStreams() }

// ServePeer answers what a Peer passes on, until the link breaks. The error says why; it has
// closed the link by then.
func ServePeer(link net.Conn, streams *Streams, station http.Handler) error {
	return transportrpc.Serve(link, streams, station)
}

// EncodeCommits gives commits as they travel to another station. What several calls gave stands for
// all of their commits when it is put together.
func EncodeCommits(commits []storage.Commit) ([]byte, error) {
	return storagerpc.EncodeCommits(commits)
}

// DecodeCommits reads what EncodeCommits gave.
func DecodeCommits(b []byte) ([]storage.Commit, error) { return storagerpc.DecodeCommits(b) }
