//go:build soak

// Package year_test takes one product, the SaaS recipe, through a year of operations, with the commands that the guides use.
package year_test

import (
	"cmp"
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var earlierProgram = flag.String("earlier-program", "", "start the year with this `program`, an earlier release, instead of the checkout")

func TestMain(m *testing.M) { stationtest.Main(m) }

// TestYear runs every step on the same data, while two teams keep posting notes. After each step, every acknowledged note must be present,
// unless a command has announced its loss.
func TestYear(t *testing.T) {
	p := newProduct(t)
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"launch", p.launch},
		{"upgrade", p.upgrade},
		{"import", p.importNotesAndUsers},
		{"extension", p.addExtension},
		{"bad migration", p.reverseBadMigration},
		{"rename", p.renameCustomer},
		{"lost server", p.recoverLostServer},
		{"Raft", p.growToRaft},
		{"new machine", p.replaceMachine},
		{"PostgreSQL", p.moveToPostgres},
	} {
		t.Logf("=== %s", step.name)
		step.run()
		p.check()
	}
}

func (p *product) launch() {
	p.program = cmp.Or(*earlierProgram, p.program)
	p.sendTrafficTo(p.newMachine())
	p.createToken()
	p.run("station init")
	p.deployRecipe()
	p.large, p.small = p.signUp("acme"), p.signUp("beta")
	p.run("station backup create")
}

func (p *product) upgrade() {
	var err error
	p.program, err = stationtest.Binary()
	p.must(err)
	p.run("station check && station test")
	p.restart()
	p.deployRecipe()
	if teams := p.run("station state ls team"); strings.Count(teams, `"id":`) != 2 {
		p.t.Errorf("a team lacks the ID that billing needs:\n%s", teams)
	}
}

func (p *product) importNotesAndUsers() {
	const first, hash = 1_000_000, "$2b$10$cxP2e9rE8cChFTypPhqEJuHK9HeOe/Oye5FGvDDLHE.0CNsojMhIq" // of "old-password"
	p.importedNotes = 5000
	rows := []string{"id,from,text"}
	for i := range p.importedNotes {
		rows = append(rows, fmt.Sprintf("%08d,bob@example.com,imported", first+i))
	}
	p.appendTo(p.project, "notes.csv", strings.Join(rows, "\n"))
	p.run(fmt.Sprint("station state set team:acme summary --field notes ", first+p.importedNotes))
	p.run("station state import team:acme note: notes.csv --key id --yes")
	p.run(`station run team:acme /internal/import -d '{"users":[{"name":"bob@example.com","hash":"` + hash + `"}]}'`)
}

func (p *product) addExtension() {
	const block = `extension "probe" {}`
	var err error
	p.program, err = stationtest.Build("./cmd/station/e2e/extensions/testdata/custom")
	p.must(err)
	p.settings += block
	p.appendTo(p.server.Cmd.Dir, "station.hcl", block)
	p.restart()
	p.appendTo(p.project, "scripts/team.lua", `local probe = require "station.ext.probe"
route("GET /extension", function() return assert(probe.echo(crypto.uuid())) end)`)
	p.run("station deploy --yes")
	p.pages = append(p.pages, "/extension")
}

// reverseBadMigration runs the two commands that the deployment prints: a restore for the large team, and an undo for the small one.
func (p *product) reverseBadMigration() {
	p.run("cp scripts/team.lua team.good")
	p.appendTo(p.project, "scripts/team.lua", `table.insert(object.migrations, "truncate")
function truncate(cursor)
  local rows, after = state.list{ prefix = "note:", after = cursor, limit = 1000 }
  for _, row in ipairs(rows) do state.set(row.key, { from = row.value.from, text = "" }) end
  return after
end`)
	deployed := p.run("station deploy --yes")
	wayBack := p.find(`run "(station restore .*?)", and then "(station undo .* --to (\S+))".* lose their writes from that time`, deployed)
	saved, err := time.Parse(time.RFC3339Nano, wayBack[3])
	p.must(err)
	p.awaitNotes()
	p.run(wayBack[1] + " --yes")
	p.run(wayBack[2] + " --yes")
	p.allowLossSince(saved)
	p.run("station jobs resume --all && mv team.good scripts/team.lua && station deploy --yes")
}

func (p *product) renameCustomer() {
	p.run("station rename team:acme team:apex --yes")
	p.logIn(p.large, "apex") // a session belongs to one host name
}

func (p *product) recoverLostServer() {
	protected := time.Now()
	p.server.AwaitRecoverable(p.t, protected)
	p.server.Kill()
	dir := p.t.TempDir()
	p.bucket.TakeOver(p.t, dir)
	p.allowLossSince(protected)
	p.sendTrafficTo(p.serve(dir))
}

func (p *product) growToRaft() {
	p.joinFlags = strings.Fields(p.find(`--join .*`, p.run("station cluster init"))[0])
	p.others = []*stationtest.Station{p.newMachine(p.joinFlags...), p.newMachine(p.joinFlags...)}
	testenv.Until(p.t, "all three stations vote", func() bool {
		return len(regexp.MustCompile(`"is_voter": ?true`).FindAllString(p.run("station cluster members -o json"), -1)) == 3
	})
}

// replaceMachine removes the first server without waiting for its successor to catch up.
func (p *product) replaceMachine() {
	old, successor := p.server, p.newMachine(p.joinFlags...)
	p.sendTrafficTo(p.others[0])
	p.others[0] = successor
	p.run("station cluster remove station1")
	old.Kill()
}

func (p *product) moveToPostgres() {
	p.stopTraffic()
	cluster := append([]*stationtest.Station{p.server}, p.others...)
	for i, s := range cluster {
		s.Shutdown()
		cluster[i] = p.serve(s.Cmd.Dir, "--no-jobs")
	}
	p.server = cluster[0]
	p.runUntilSuccess("station backup create --to migration.tar --force")
	for _, s := range cluster {
		s.Shutdown()
	}

	p.settings += "\n" + stationtest.PostgresConfig(pgtest.Database(p.t))
	p.server = p.newMachine()
	p.run("station restore --from migration.tar")
	p.createToken()
	p.run("station jobs resume --all && station backup create --force")
	p.sendTrafficTo(p.server)
}
