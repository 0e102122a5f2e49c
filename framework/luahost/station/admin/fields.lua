-- Converts between stored values and the controls of the editor's form.

local validate = require "station.validate"
local texts = require "station.admin.texts"

local fields = {}

local INPUT_TYPES = { email = "email", date = "date", number = "number", integer = "number" }

function fields.label(name, rule) return rule.label or (name:gsub("_", " "):gsub("^%l", string.upper)) end

-- Returns a value as its control holds it. The value can be anything, because stored data can be older than the rules.
function fields.text(value, rule)
  if value == nil or value == json.null then value = rule.default end
  if rule.type == "boolean" or value == nil then return value and "on" or "" end
  if type(value) == "string" then return (value:gsub("\r\n?", "\n"):gsub("%z", "\239\191\189")) end -- as a browser parses it
  if not rule.each or type(value) ~= "table" or (value[1] == nil and next(value)) then return json.encode(value) end
  local lines = {}
  for i, item in ipairs(value) do lines[i] = fields.text(item, rule.each) end
  return table.concat(lines, "\n")
end

-- Returns the value for a control's text, or nil and a message.
function fields.parse(text, name, rule)
  local value = text
  if rule.type == "boolean" and text == "" then
    value = false
  elseif rule.each and (text:find("%S") or not rule.optional) then
    value = {}
    for line in text:gmatch("%S[^\n]*") do table.insert(value, line:match(".*%S")) end
  end
  local clean, _, problem = validate({ [name] = value }, { [name] = rule }, { texts = texts.validate })
  if not clean then return nil, problem end
  return clean[name]
end

-- Returns the kind of control for a text. A browser silently changes a value that its control cannot hold.
local function kind_of(text, rule)
  if rule.type == "boolean" then return "checkbox" end
  if rule.format == "image" then return "image" end
  if rule.one_of then return "select" end
  return (rule.format or rule.each or text:find("\n")) and "textarea" or "input"
end

-- Returns the values with which form.html shows a control.
function fields.control(text, name, rule)
  local control = {
    [kind_of(text, rule)] = true, name = name, value = text, label = fields.label(name, rule), type = "text",
    help = rule.help, markdown = rule.format == "markdown", is_list = rule.each ~= nil, choices = {},
    required = not rule.optional and rule.default == nil and not (rule.each and (rule.min or 0) == 0),
  }
  if INPUT_TYPES[rule.type] and validate({ text = text }, { text = { type = rule.type, optional = true } }) then
    control.type, control.fractions = INPUT_TYPES[rule.type], rule.type == "number"
  end
  local is_listed = text == ""
  for i, choice in ipairs(rule.one_of or {}) do
    control.choices[i] = { choice = fields.text(choice, rule), selected = fields.text(choice, rule) == text }
    is_listed = is_listed or control.choices[i].selected
  end
  if not is_listed then table.insert(control.choices, { choice = text, selected = true }) end
  return control
end

-- Returns a control's text as one short line.
function fields.summary(text, rule)
  local date = rule.type == "date" and time.parse(text)
  if date then return time.format(date, texts.date_format) end
  local start = utf8.sub(text, 1, 120)
  return start:gsub("\n+", rule.each and ", " or " ") .. (start == text and "" or "…")
end

return fields
