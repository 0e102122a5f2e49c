package token

import "testing"

func TestScopeNames(t *testing.T) {
	for want, scopes := range map[bool][]Scope{
		true:  {"team:ada", "shop,team:ada*", "*:ada", "*ada*", "room:team.ada.*", "room:*.ada.*", "room:team.ada.lobby", "*:team.ada*"},
		false: {"", "*", "team:*", "team:a*", "team:adam", "crew:ada", "room:team.*", "room:team.*.ada", "room:team.adam.*", "ada:"},
	} {
		for _, s := range scopes {
			if s.Names("team:ada") != want {
				t.Errorf("%q names team:ada: got %t", s, !want)
			}
		}
	}
}
