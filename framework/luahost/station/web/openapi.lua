-- Describes the routes of station.web in OpenAPI 3.1: https://spec.openapis.org/oas/v3.1.0

-- For each type of station.validate: its JSON type and format, the keywords for its limits, and its default maximum.
local TYPES = {
  string = { type = "string", min = "minLength", max = "maxLength", limit = 200 },
  email = { type = "string", format = "email", min = "minLength", max = "maxLength", limit = 254 },
  date = { type = "string", format = "date" },
  number = { type = "number", min = "minimum", max = "maximum" },
  integer = { type = "integer", min = "minimum", max = "maximum" },
  boolean = { type = "boolean" },
  list = { type = "array", min = "minItems", max = "maxItems", limit = 100 },
  table = { type = "object" },
}

-- In the next functions, `use` is "input", "partial" or "output".

local function is_required(rule, use)
  if rule.default ~= nil then return use == "output" end
  return use ~= "partial" and not rule.optional
end

-- Converts a rule to JSON Schema. It omits defaults, because openapi-typescript makes a field with a default required.
local function schema(rule, use)
  local kind, inner = TYPES[rule.type or "string"], use == "partial" and "input" or use
  local s = { type = kind.type, format = kind.format, enum = rule.one_of, description = rule.help }
  s.items = rule.each and schema(rule.each, inner)
  if kind.max and use ~= "output" then s[kind.min], s[kind.max] = rule.min, rule.max or kind.limit end
  if not rule.fields then return s end

  s.properties, s.required = {}, json.array()
  for name, field in pairs(rule.fields) do
    local property = schema(field, inner)
    if use == "partial" and field.optional then -- null clears the field
      property.type, property.enum = { property.type, "null" }, field.one_of and { json.null, unpack(field.one_of) }
    end
    if is_required(field, use) then table.insert(s.required, name) end
    s.properties[name] = property
  end
  table.sort(s.required)
  return s
end

local function content(s) return { ["application/json"] = { schema = s } } end

local function operation(r)
  local parameters, body, use = json.array(), {}, r.partial and "partial" or "input"
  for name in pairs(r.parameters) do
    local rule = r.input and r.input[name]
    local s = rule and schema(rule, "input") or { type = "string" }
    table.insert(parameters, { name = name, ["in"] = "path", required = true, schema = s })
  end
  for name, rule in pairs(r.input or {}) do
    if r.in_query and not r.parameters[name] then
      table.insert(parameters, { name = name, ["in"] = "query", required = is_required(rule, use), schema = schema(rule, "input") })
    elseif not r.parameters[name] then
      body[name] = rule
    end
  end
  return {
    summary = r.summary,
    security = r.access ~= "public" and { { login = json.array() } } or nil,
    parameters = parameters,
    requestBody = next(body) and { required = true, content = content(schema({ type = "table", fields = body }, use)) },
    responses = {
      ["2XX"] = { description = "Success", content = r.output and content(schema(r.output, "output")) },
      default = { description = "An error", content = content{ ["$ref"] = "#/components/schemas/Error" } },
    },
  }
end

return function(routes, call)
  local paths, text = {}, { type = "string" }
  for _, r in ipairs(routes) do
    local path = r.path:gsub("{%$}", ""):gsub("%.%.%.}", "}")
    paths[path] = paths[path] or {}
    paths[path][r.method:lower()] = operation(r)
  end
  local error_fields = { status = text, code = text, error = text, fields = { type = "object", additionalProperties = text } }
  return {
    openapi = "3.1.0",
    info = { title = call.object, version = tostring(call.version) },
    servers = { { url = call.mount == "" and "/" or call.mount } },
    paths = paths,
    components = {
      schemas = { Error = { type = "object", required = { "code", "error" }, properties = error_fields } },
      securitySchemes = { login = { type = "http", scheme = "bearer", description = "A session token. Browsers use the login cookie." } },
    },
  }
end
