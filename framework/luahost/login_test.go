package luahost

import (
	"fmt"
	"testing"
)

// loggedIn returns a function that calls login.user for an account with the given number of sessions.
func loggedIn(t testing.TB, sessions int) func() {
	vm := loadBundled(t, fmt.Sprintf(`local login, browser = require "station.login", nil
		function POST()
			login.add("ada")
			for _ = 1, %d do
				browser = { cookies = {} }
				login.enter(browser, "ada", "password")
			end
		end
		function GET() assert(login.user(browser) == "ada") end`, sessions))
	o := newFake()
	send := func(method string) {
		if _, err := vm.Call(t.Context(), o, request(method)); err != nil {
			t.Fatal(err)
		}
	}
	send("POST")
	return func() { send("GET") }
}

func TestLoginUserDecodesOneSession(t *testing.T) {
	one, fifty := testing.AllocsPerRun(50, loggedIn(t, 1)), testing.AllocsPerRun(50, loggedIn(t, 50))
	if fifty > 1.25*one {
		t.Errorf("login.user allocates %v times with 50 sessions, and %v times with one", fifty, one)
	}
}
