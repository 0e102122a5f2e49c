-- Tests for a site that assigns whole tables of texts and templates. TestLoginModule runs them.

local login = require "station.login"
login.texts = { log_in = "Anmelden" }
login.templates = { form = "{{title}}: {{texts.log_in}}, {{texts.password}}" }

function test_the_other_texts_keep_their_defaults()
  assert(test.request("GET /login").body:find("Anmelden: Anmelden, Password", 1, true))
end
