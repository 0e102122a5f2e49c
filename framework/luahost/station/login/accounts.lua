-- The account records of station.login.
--
-- The records hold only hashes of passwords, session tokens, keys and links, so reading them is not enough to log in.
-- Stations of different releases share the records, and a restore reads their keys, so a release may add fields but
-- must not change the existing ones:
--
--   login:user:ada       { id, name, role, term, password, imported, asked, link = { hash, ends, by, term },
--                          identities = { [issuer] = subject }, factor = { secret, step, recovery },
--                          browsers = { [token's hash] = { since, ends, proof, api, fixed, host } },
--                          keys = { [key's hash] = { name, created, host } } }
--   login:identity:HASH  the name of the account to check for an issuer and a subject, or { removal = KEY } with the
--                        key that marks its account as removed
--   login:removed:HASH   "removed" or "released", for the name of a removed account
--   login:pending:HASH   an encrypted login that waits for its code
--   login:signup:HASH    an encrypted sign-up that waits for its link

local _, private = ...
local audit = require "station.login.audit"
local common = require "station.login.common"
local say, text = common.say, common.text

local accounts = {}
local events = events -- a script may use this name for a global of its own

local function folded(name) return utf8.key(text(name)) or utf8.key(common.trim(text(name))) or "" end
local function removal_key(name) return "login:removed:" .. crypto.sha256(folded(name)) end
local function identity_key(issuer, subject) return "login:identity:" .. crypto.sha256(issuer .. " " .. subject) end

function accounts.key(name) return "login:user:" .. folded(name) end
function accounts.find(name) return state.get(accounts.key(name)) end
function accounts.existing(name) return accounts.find(name) or error("no account named " .. text(name)) end
function accounts.save(account) state.set(accounts.key(account.name), account) end
function accounts.is_removed(name) return state.get(removal_key(name)) == "removed" end

-- Returns an account without its sessions, which must not be saved, and the session with the given hash. Guards call this for every
-- request.
function accounts.peek(name, hash) return private.get_member(accounts.key(name), "browsers", hash or "none") end

-- Saves an account and erases its history, which has the credentials that it no longer uses.
function accounts.replace(account)
  state.erase(accounts.key(account.name))
  accounts.save(account)
end

-- Returns the event topic whose listeners are disconnected when an account changes. A name can be longer than a topic.
function accounts.topic(name) return "login:account:" .. crypto.sha256(accounts.key(name)) end

-- Normalizes a role, so that "Trainer" and " trainer" are the same.
function accounts.role_of(role)
  if text(role):find("%S") then return utf8.key(text(role)) or fail(422, "wrong_role", say "bad_role") end
end

-- Returns a record for accounts.add, or nil and a message if the name is not available.
function accounts.new(name, role)
  name = common.trim(text(name))
  if not utf8.key(name) then return nil, say "bad_name" end
  if accounts.peek(name) then return nil, say("name_taken", { name = name }) end
  if accounts.is_removed(name) then return nil, say("name_removed", { name = name }) end
  return { name = name, role = accounts.role_of(role), browsers = {} }
end

-- Saves a new account. A restore uses the ID to distinguish accounts with the same name. An account that reuses a released name gets no
-- ID, so that a restore never replaces it with the removed account.
function accounts.add(account)
  if state.get(removal_key(account.name)) then
    state.delete(removal_key(account.name))
  else
    account.id = crypto.random_token()
  end
  accounts.save(account)
  audit.change("account added", account.name, { role = account.role, imported = account.imported })
  return true
end

-- Returns the account that an identity belongs to. The account's own record decides, because its name may have been reused.
function accounts.owner_of(issuer, subject)
  local name = state.get(identity_key(issuer, subject))
  local account = type(name) == "string" and accounts.find(name)
  return account and (account.identities or {})[issuer] == subject and account or nil
end

-- Reports whether an identity belonged to a removed account whose name is still reserved.
function accounts.is_removed_identity(issuer, subject)
  local record = state.get(identity_key(issuer, subject))
  return type(record) == "table" and state.get(record.removal) == "removed"
end

-- Connects an identity to an account, which the caller must save.
function accounts.connect(account, issuer, subject)
  account.identities = account.identities or {}
  account.identities[issuer] = subject
  state.set(identity_key(issuer, subject), account.name)
end

local function disconnect_providers(account)
  for issuer, subject in pairs(account.identities or {}) do state.erase(identity_key(issuer, subject)) end
  account.identities = nil
end

-- Saves an account whose credentials have changed, and ends its sessions except the given ones.
function accounts.end_sessions(account, kept)
  account.browsers = kept or {}
  accounts.replace(account)
  events.close(accounts.topic(account.name))
end

-- Stores a new password's hash, or none. Ends the account's link, its identities, and its sessions except the given ones.
function accounts.set_password(account, hash, kept)
  disconnect_providers(account) -- anyone with the old password could have connected one
  account.password, account.imported, account.link = hash, nil, nil
  accounts.end_sessions(account, kept)
end

-- Works like accounts.set_password, but also ends what an intruder could have created: API keys, and links for other
-- accounts. The second factor stays.
function accounts.end_credentials(account, hash)
  account.keys = nil
  account.term = nil
  accounts.set_password(account, hash)
end

function accounts.remove(name)
  local account = accounts.peek(name)
  state.erase(accounts.key(name)) -- first, to make room in a full state
  if account then
    local identities = account.identities or {}
    disconnect_providers(account)
    for issuer, subject in pairs(identities) do
      state.set(identity_key(issuer, subject), { removal = removal_key(name) })
    end
    state.set(removal_key(name), "removed")
    audit.change("account removed", account.name)
  end
  events.close(accounts.topic(name))
end

-- The marker stays, so that a restore does not bring the removed account back.
function accounts.release(name)
  if not accounts.is_removed(name) then return false end
  state.set(removal_key(name), "released")
  audit.change("name released", folded(name))
  return true
end

function accounts.set_role(name, role)
  local account = accounts.existing(name)
  role = accounts.role_of(role)
  if account.role == role then return end
  if role ~= "admin" then account.term = nil end -- ends the links that this user has created
  audit.change("role changed", account.name, { from = account.role, to = role })
  account.role = role
  accounts.save(account)
  events.close(accounts.topic(name))
end

-- Returns a setting's list of roles in normal form. Raises the error `usage` if the setting is no such list.
function accounts.roles_in(setting, usage)
  if type(setting) ~= "table" then error(usage) end
  local roles = {}
  for index, role in pairs(setting) do
    if type(index) ~= "number" or type(role) ~= "string" then error(usage) end
    table.insert(roles, accounts.role_of(role) or error(usage))
  end
  return roles
end

-- Reports whether login.require_factor applies to an account.
function accounts.requires_factor(account)
  local setting = common.settings.require_factor
  if type(setting) == "boolean" then return setting end
  local usage = 'login.require_factor must be true, false or a list of roles, such as { "admin" }'
  for _, role in ipairs(accounts.roles_in(setting, usage)) do
    if role == account.role then return true end
  end
  return false
end

function accounts.must_enroll(account) return not account.factor and accounts.requires_factor(account) end

local function summary(account)
  return { name = account.name, role = account.role, has_password = account.password ~= nil, has_factor = account.factor ~= nil }
end

function accounts.summary(name)
  local account = accounts.peek(name)
  return account and summary(account)
end

function accounts.list(page)
  page = page or {}
  local select_rows, options = state.list, { prefix = "login:user:", after = page.after, limit = page.limit }
  if text(page.search):find("%S") then
    select_rows, options.search, options.within = state.find, text(page.search), { "name", "role" }
  end
  local rows, more = select_rows(options)
  for i, row in ipairs(rows) do rows[i] = summary(row.value) end
  return rows, more
end

return accounts
