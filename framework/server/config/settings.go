package config

import (
	"slices"
	"strconv"

	"github.com/dbbasic/station/sdk/plugin"
)

// DefaultListen is the default address of the bundled HTTP transport.
const DefaultListen = "127.0.0.1:8001"

// stationSettings declares the top-level settings.
var stationSettings = plugin.Schema{
	{Name: "station_id", Type: plugin.String, Default: "station1", Doc: "The name of this station. It stays with the data folder."},
	{Name: "data", Type: plugin.String, Default: "./data", Doc: "The folder for what objects store. It is made if it is missing."},
	{
		Name:    "scripts",
		Type:    plugin.String,
		Default: "./scripts",
		Doc:     "The folder of the objects' scripts. Where it is not named and there is none, the bundled objects are served from the data folder.",
	},
	{Name: "env", Type: plugin.List, Default: "[]", Doc: "Names of environment variables that scripts may read with env.get."},
	{
		Name: "secrets", Type: plugin.List, Default: "[]",
		Doc: "Names of environment variables that scripts may send with env.secret, such as [\"MAIL_KEY\"], but not read.",
	},
	{
		Name: "outgoing", Type: plugin.List, Default: "[]",
		Doc: "Private addresses to which scripts may send requests, such as [\"10.0.0.5:8123\"], or [\"10.1.0.0/16\"] for all ports. Public addresses need no mention.",
	},
	{
		Name: "smtp", Type: plugin.String,
		Doc: "The SMTP server for outgoing email, such as smtp://user:password@smtp.example.com:587. " +
			"Prefer the variable STATION_SMTP, because the URL contains a password.",
	},
	{Name: "mail_from", Type: plugin.String, Doc: "The sender of outgoing email, such as Shop <shop@example.com>."},
	{
		Name:    "emails_per_hour",
		Type:    plugin.Integer,
		Default: "100",
		Min:     1,
		Max:     1_000_000,
		Doc:     "How many emails an object may send per hour. An email to five recipients counts as five.",
	},
	{
		Name: "alerts", Type: plugin.List, Default: "[]",
		Doc: "Email addresses and webhook URLs to notify when a problem becomes critical and when it is resolved, such as " +
			"[\"ann@example.com\", \"https://hooks.slack.com/services/…\"]. As such a URL is a secret, rather set the variable STATION_ALERTS.",
	},
	{
		Name:    "alert_delay_seconds",
		Type:    plugin.Integer,
		Default: "60",
		Min:     10,
		Max:     3600,
		Doc:     "How long a problem must stay critical before an alert is sent.",
	},
	{
		Name: "no_jobs", Type: plugin.Bool, Default: "false",
		Doc: "Run no jobs, and send no requests or emails. Use this to inspect a copy of a station's data.",
	},
	{
		Name: "cluster_listen", Type: plugin.String,
		Doc: "HOST:PORT at which the other stations of a cluster reach this one, 0.0.0.0:8002 where nothing is said. A station that is in no cluster does not open it.",
	},
	{
		Name: "advertise", Type: plugin.String,
		Doc: "HOST:PORT at which the other stations find this one, where that is not the machine's own address: behind a NAT, or in a container.",
	},
	{
		Name: "join", Type: plugin.String,
		Doc: "HOST:PORT of any station of the cluster that this one joins. A station that has joined uses it only to find the others.",
	},
	{
		Name: "join_token", Type: plugin.String,
		Doc: "The secret with which stations join, as \"station cluster token\" prints it. A station that has a token and nothing in join founds a cluster at its first start.",
	},
	{
		Name:    "takeover_seconds",
		Type:    plugin.Integer,
		Default: "10",
		Min:     5,
		Max:     3600,
		Doc:     "How long a station must be unreachable before the others take over its objects. Use the same value on all stations.",
	},
	{
		Name: "replace", Type: plugin.String,
		Doc: "The id of a station whose machine or disk is lost. When this station joins it gets that id and the objects; the lost one may not come back.",
	},
}

// pluginSettings declares the settings that every plugin block has in addition to the plugin's own options. Their names
// are in plugin.Reserved.
var pluginSettings = plugin.Schema{
	{Name: "program", Type: plugin.String, Doc: "The program of the plugin. Where there is none it is the bundled plugin of that name."},
	{Name: "args", Type: plugin.List, Default: "[]", Doc: "Arguments for the program."},
	{
		Name: "sha256",
		Type: plugin.String,
		Doc:  "The SHA-256 that the program must have, in 64 hexadecimal digits. Where there is none it is not checked.",
	},
	{Name: "env", Type: plugin.List, Default: "[]", Doc: "Names of further environment variables that the plugin's process gets."},
}

// listenSetting is the address setting of a transport.
var listenSetting = plugin.Option{
	Name: "listen",
	Type: plugin.String,
	Doc: "Where it answers: HOST:PORT on loopback, where port 0 picks a free one, or unix:PATH for a socket of this user alone. " +
		"With serves = \"objects\" HOST may be any IP address of this machine, or 0.0.0.0 for all. A plugin that connects to a broker instead needs none.",
}

// Declared returns a schema that covers the settings in Overrides, including the given storage options.
func Declared(storage plugin.Schema) plugin.Schema {
	listening := listenSetting
	listening.Default = DefaultListen
	return slices.Concat(stationSettings, plugin.Schema{listening}, storage)
}

// servingSettings declares the transport settings that control what clients may do.
var servingSettings = plugin.Schema{
	{
		Name: "serves", Type: plugin.String, Default: "all", OneOf: []string{"all", "objects"},
		Doc: "What clients may do. \"all\": everything, so this is for you alone. \"objects\": call public objects and nothing else, so this is for visitors. " +
			"If visitors have a transport, and you have no transport \"http\", the station also answers you at " + DefaultListen + ".",
	},
	{
		Name: "hosts", Type: plugin.List, Default: "[]",
		Doc: "The host names that visitors may use, such as [\"app.example.com\"]. Addresses and localhost work without it. Only with serves = \"objects\".",
	},
	{
		Name: "proxies", Type: plugin.List, Default: "[]",
		Doc: "The addresses of proxies on other machines, such as [\"10.0.0.2\", \"172.16.0.0/12\"]. The station believes them, and those on this machine, " +
			"for whom they ask: X-Forwarded-For and X-Forwarded-Proto. Only with serves = \"objects\".",
	},
	{
		Name: "rate", Type: plugin.Integer, Default: "50", Max: 1_000_000,
		Doc: "How many requests one client address may send per second, and ten times as many at once; 0 for no limit. Only with serves = \"objects\".",
	},
	{
		Name: "max_body", Type: plugin.Integer, Default: strconv.Itoa(8 << 20), Min: 64 << 10, Max: 32 << 20,
		Doc: "The size limit for a request body in bytes, after decompression. Uploaded files do not count. " +
			"Unless you set it, the limit for visitors is " + strconv.Itoa(defaultVisitorBody) + ".",
	},
	{
		Name: "max_uploads_per_client", Type: plugin.Integer, Default: "256", Min: 1, Max: 512,
		Doc: "How many uploads and other large request bodies one visitor address may send at once.",
	},
	{
		Name: "max_downloads_per_client", Type: plugin.Integer, Default: "256", Min: 1, Max: 512,
		Doc: "How many files and other large responses one visitor address may receive at once.",
	},
}

// defaultVisitorBody is the default of max_body for visitors.
const defaultVisitorBody = 1 << 20

// forVisitors lists the settings that apply only with serves = "objects".
var forVisitors = []string{"hosts", "proxies", "rate"}

// settingsOf returns the settings that a plugin block has in addition to the plugin's own options.
func settingsOf(kind plugin.Kind) plugin.Schema {
	if kind == plugin.Transport {
		return slices.Concat(pluginSettings, plugin.Schema{listenSetting}, servingSettings)
	}
	return pluginSettings
}

// optionsOf returns the plugin's options, except those that are shadowed by a setting of the same name.
func optionsOf(i plugin.Info) plugin.Schema {
	names := settingsOf(i.Kind).Names()
	return slices.DeleteFunc(slices.Clone(i.Options), func(o plugin.Option) bool { return slices.Contains(names, o.Name) })
}

// target identifies the block that an override applies to.
type target string

const (
	forStation target = "station"
	forStorage target = "storage"
	forHTTP    target = "http"
)

// Overridable is a setting that an environment variable or a flag can override.
type Overridable struct {
	Setting  string
	Variable string
	Flag     string // without the dashes; empty for none
	List     bool   // the variable is a comma-separated list, and the flag may be repeated
	target   target
}

// Overrides lists the settings that can be overridden.
var Overrides = []Overridable{
	{Setting: "station_id", Variable: "STATION_ID", Flag: "station-id", target: forStation},
	{Setting: "data", Variable: "STATION_DATA", Flag: "data", target: forStation},
	{Setting: "scripts", Variable: "STATION_SCRIPTS", Flag: "scripts", target: forStation},
	{Setting: "env", Variable: "STATION_ENV", Flag: "env", List: true, target: forStation},
	{Setting: "secrets", Variable: "STATION_SECRETS", Flag: "secrets", List: true, target: forStation},
	{Setting: "outgoing", Variable: "STATION_OUTGOING", Flag: "outgoing", List: true, target: forStation},
	{Setting: "smtp", Variable: "STATION_SMTP", target: forStation}, // no flag: other users of the machine can see flags
	{Setting: "mail_from", Variable: "STATION_MAIL_FROM", target: forStation},
	{Setting: "emails_per_hour", Variable: "STATION_EMAILS_PER_HOUR", target: forStation},
	{Setting: "alerts", Variable: "STATION_ALERTS", List: true, target: forStation}, // as for smtp
	{Setting: "alert_delay_seconds", Variable: "STATION_ALERT_DELAY_SECONDS", target: forStation},
	{Setting: "no_jobs", Variable: "STATION_NO_JOBS", Flag: "no-jobs", target: forStation},
	{Setting: "cluster_listen", Variable: "STATION_CLUSTER_LISTEN", Flag: "cluster-listen", target: forStation},
	{Setting: "advertise", Variable: "STATION_ADVERTISE", Flag: "advertise", target: forStation},
	{Setting: "join", Variable: "STATION_JOIN", Flag: "join", target: forStation},
	{Setting: "join_token", Variable: "STATION_JOIN_TOKEN", Flag: "join-token", target: forStation},
	{Setting: "takeover_seconds", Variable: "STATION_TAKEOVER_SECONDS", target: forStation},
	{Setting: "replace", Variable: "STATION_REPLACE", Flag: "replace", target: forStation},
	{Setting: "listen", Variable: "STATION_LISTEN", Flag: "listen", target: forHTTP},
	{Setting: "fsync", Variable: "STATION_FSYNC", Flag: "fsync", target: forStorage},
	{Setting: "log_retention", Variable: "STATION_LOG_RETENTION", Flag: "log-retention", target: forStorage},
	{Setting: "max_log_size", Variable: "STATION_MAX_LOG_SIZE", Flag: "max-log-size", target: forStorage},
}

// over returns the override for a setting of the given target, if there is one.
func (l *loader) over(t target, setting string) (Override, bool) {
	o, given := l.src.Over[setting]
	return o, given && slices.ContainsFunc(Overrides, func(o Overridable) bool { return o.Setting == setting && o.target == t })
}
