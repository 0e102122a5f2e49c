-- Checks for the declarations of station.web and station.admin.

local validate = require "station.validate"

local declare = {}

-- Calls fn with the position of the script's declaration, such as "shop.lua:12: ", and reports fn's errors at that position.
-- The function that the script has called must call this one directly.
function declare.run(name, fn, ...)
  local _, position = pcall(error, "", 4)
  local ok, result = pcall(fn, position, ...)
  if not ok then error(position .. name .. ": " .. result:gsub("^%S+%.lua:%d+: ", ""):gsub("^[%l.]*route: ", ""), 0) end
  return result
end

-- Raises an error unless each option has the Lua type that `types` lists for it.
function declare.options(options, types)
  assert(type(options) == "table", "the second argument must be a table of options")
  local names = {}
  for name in pairs(types) do table.insert(names, name) end
  for name, value in pairs(options) do
    local expected = types[name] or error("there is no option '" .. tostring(name) .. "'; use " .. table.concat(names, ", "))
    assert(expected == "any" or type(value) == expected, name .. " must be a " .. expected .. ", got " .. type(value))
  end
end

-- Raises an error if an option's rules have a mistake.
function declare.rules(option, rules)
  local ok, problem = pcall(validate, {}, rules)
  if not ok then error(option .. ": " .. problem:gsub("^.-validate: ", "")) end
end

-- Converts a list of roles to a set. Returns nil if `access` is not such a list.
function declare.roles(access)
  if type(access) ~= "table" or #access == 0 then return nil end
  local roles = {}
  for i, role in pairs(access) do
    if type(i) ~= "number" or type(role) ~= "string" or not utf8.key(role) then return nil end
    roles[utf8.key(role)] = true
  end
  return roles
end

return declare
