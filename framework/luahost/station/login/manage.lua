-- The page on which admins and the operator manage the accounts of station.login.

local accounts = require "station.login.accounts"
local common = require "station.login.common"
local factor = require "station.login.factor"
local links = require "station.login.links"
local pages = require "station.login.pages"
local passwords = require "station.login.passwords"
local sessions = require "station.login.sessions"
local say = common.say

-- Emails a new link if that is possible, and returns the template's values that show it.
local function show_link(name, link, is_guess)
  local is_mailed = links.mail(accounts.existing(name), link)
  local about_link = say(is_mailed and "link_emailed" or "send_link", { name = name })
  return { link = link, is_guess = is_guess, about_link = about_link }
end

-- Performs an action, and returns the template's values that describe the result.
local function perform(call, action, name, role)
  local named = { name = name }
  if action == "add" then
    local _, wrong = passwords.add(name, nil, role)
    if not wrong then return show_link(name, links.create(call, name)) end
    return { wrong = wrong, removed = accounts.is_removed(name) and { name = name, warning = say("release_warning", named) } }
  elseif action == "release" then
    return accounts.release(name) and { done = say("released", named), name = name } or { wrong = say("not_removed", named) }
  end

  local account = accounts.peek(name)
  if not account then return { wrong = say("account_gone", named) } end
  local is_own = account.name == sessions.user(call)
  if action == "link" then
    return show_link(name, links.create(call, name))
  elseif action == "reset" then
    if is_own then return { wrong = say "own_reset" } end
    local values = show_link(name, links.reset(call, name))
    values.done = say("was_reset", named)
    return values
  elseif action == "reset_factor" then
    if is_own then return { wrong = say "own_factor" } end
    factor.reset(name)
    return { done = say("factor_was_reset", named) }
  elseif action ~= "remove" and action ~= "role" then
    fail(422, "unknown_action", "The action must be add, role, link, reset, reset_factor, remove or release.")
  elseif is_own and (action == "remove" or accounts.role_of(role) ~= "admin") then
    return { wrong = say "own_account" } -- so that a site keeps at least one admin
  end
  if action == "role" then accounts.set_role(name, role) else accounts.remove(name) end
  return {}
end

-- Returns a menu of the roles in login.roles, or false if the site lists none. It always offers "admin", and also the
-- current role, so that pressing Save changes nothing.
local function role_menu(current)
  local usage = 'login.roles must be a list of roles, such as { "editor", "admin" }'
  local roles = accounts.roles_in(common.settings.roles, usage)
  if #roles == 0 then return false end
  table.insert(roles, "admin")
  if current then table.insert(roles, current) end
  local options, is_listed = {}, {}
  for _, role in ipairs(roles) do
    if not is_listed[role] then table.insert(options, { role = role, is_selected = role == current }) end
    is_listed[role] = true
  end
  return { options = options }
end

pages.route({ "GET /login/accounts", "POST /login/accounts" }, function(request, call)
  if not pages.is_admin(call) then
    if sessions.user(call) then fail(403, "admins_only", say "admins_only") end
    return pages.login(call)
  end
  local action = call.method == "POST" and request.action
  -- Otherwise a stolen session could get a recent login, to an account that it has added or taken over.
  if action and call.roles[1] ~= "operator" and not sessions.is_recent(sessions.current(call)) then
    return pages.login_again(call, sessions.user(call), "/login/accounts")
  end
  local values = action and perform(call, action, common.bounded(request.name), request.role) or {}
  values.search = common.bounded(request.search)
  values.rows, values.more = accounts.list{ after = common.text(request.after), search = values.search }
  local user = sessions.user(call)
  values.role_menu = role_menu()
  for _, row in ipairs(values.rows) do
    row.role_for = say("role_for", row)
    row.role_menu = role_menu(row.role)
    row.is_own = row.name == user
  end
  return pages.show(call, "accounts", say "accounts", values, values.wrong and 422)
end)
