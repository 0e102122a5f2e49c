-- Stores the editor's pictures and files. framework/luahost/BUNDLED.md explains the decisions.
--
--   pictures/ID.jpg        a picture; ID is the start of its keyed hash
--   pictures/ID.small.jpg  its thumbnail
--   attachments/ID         a file; ID is the start of its keyed hash, a slash and its download name
--   FOLDER/unused/ID       written when the picture or file was last uploaded, or removed from an entry
--   admin/upload-key       the random key of those hashes
--
-- An upload's URL is its file name after a slash.

-- try_resize works like image.resize, but returns nil and the error code if the image is invalid.
local _, private = ...
local try_resize = private.try_resize

local declare = require "station.web.declare"

local uploads = {}
local files, image = files, image -- a script may use these names for globals of its own

local KEEP = 30 * 24 * 60 * 60 -- seconds for which an undo can bring an upload back
local MAX_NAME = 140 -- bytes in a download name, so that its mark fits in a file name
local KEY_FILE = "admin/upload-key"
local HASH = ("%x"):rep(32)
local THUMBNAIL = { width = 216, height = 156, fit = "cover" }

-- The kinds of upload, by a rule's format. `fields` holds the key prefix and the name of each field with that format.
local KINDS = {
  image = { folder = "pictures/", ending = ".jpg", url = "^/pictures/(" .. HASH .. ")%.jpg$", wildcards = "{file}", fields = {} },
  file = { folder = "attachments/", ending = "", url = "^/attachments/(" .. HASH .. "/[^/]+)$", wildcards = "{hash}/{file}", fields = {} },
}

-- Returns the kind of upload that a field holds, or nil.
function uploads.kind(rule) return KINDS[rule.format] end

-- Returns the ID in an upload's URL, or nil if the value is anything else.
function uploads.id(kind, url) return type(url) == "string" and url:match(kind.url) or nil end

function uploads.exists(kind, url) return uploads.id(kind, url) and files.exists(url:sub(2)) end

local function is_used(kind, url)
  for _, field in ipairs(kind.fields) do
    if state.count{ prefix = field.prefix, where = { field.name, "=", url } } > 0 then return true end
  end
end

local function mark_of(kind, url) return kind.folder .. "unused/" .. uploads.id(kind, url) end
local function url_of(kind, mark) return "/" .. mark.name:gsub("/unused/", "/", 1) .. kind.ending end
local function marks(kind) return (files.list{ prefix = kind.folder .. "unused/", limit = 1000 }) end

-- Lets `sweep` delete an upload after KEEP seconds, unless an entry uses it then.
function uploads.release(kind, url)
  if uploads.exists(kind, url) then files.put(mark_of(kind, url), time.iso(), "text/plain") end
end

-- Cancels `release`.
function uploads.keep(kind, url)
  if uploads.exists(kind, url) then files.delete(mark_of(kind, url)) end
end

-- Keeps the released uploads that an undo or a script has put back, so that their earlier release no longer counts.
local function keep_used(kind)
  local urls = {}
  for i, mark in ipairs(marks(kind)) do urls[i] = url_of(kind, mark) end
  if #urls == 0 then return end
  for _, field in ipairs(kind.fields) do
    local used = state.group{ prefix = field.prefix, where = { field.name, "in", urls }, by = field.name }
    for _, group in ipairs(used) do uploads.keep(kind, group.value) end
  end
end

-- Deletes up to ten of the uploads that have been released for long enough.
function uploads.sweep(kind)
  keep_used(kind)
  local left, oldest = 10, time.now() - KEEP
  for _, mark in ipairs(marks(kind)) do
    if mark.time < oldest and left > 0 then
      local url = url_of(kind, mark)
      if not is_used(kind, url) then
        files.delete(url:sub(2))
        if kind == KINDS.image then files.delete((url:sub(2):gsub("jpg$", "small.jpg"))) end
      end
      files.delete(mark.name)
      left = left - 1
    end
  end
end

-- Raises an error for the usual mistakes in the options of image.resize, which cannot run while the script loads.
function uploads.check_options(o)
  declare.options(o, { width = "number", height = "number", fit = "string", quality = "number" })
  assert((o.fit or "contain") == "contain" or o.fit == "cover" and o.width and o.height,
    'picture: fit must be "contain", or "cover" with both width and height')
end

-- Returns the hash for a file's URL. The key prevents a visitor from computing the URL from a guess at the content.
local function keyed_hash(file)
  if not files.exists(KEY_FILE) then files.put(KEY_FILE, crypto.random_hex(), "text/plain") end
  return crypto.hmac_sha256(files.get(KEY_FILE), file.hash):sub(1, 32)
end

-- Stores an upload as a released picture, and returns its URL, or nil and the name of a text.
function KINDS.image.store(upload, options)
  local file, code = try_resize(upload, "pictures/new/upload.jpg", options)
  if not file then return nil, code == "image_too_large" and "large_picture" or "bad_picture" end
  local stem = "pictures/" .. keyed_hash(file)
  files.put(stem .. ".jpg", files.get(file.name), file.type)
  files.delete(file.name)
  image.resize(stem .. ".jpg", stem .. ".small.jpg", THUMBNAIL)
  uploads.release(KINDS.image, "/" .. stem .. ".jpg")
  return "/" .. stem .. ".jpg"
end

-- Returns a name that needs no escaping in a link, and has none of the invisible characters that can disguise an extension.
local function download_name(name)
  name = name:gsub("\194[\128-\160\173]", "-"):gsub("\216\156", "-"):gsub("\226[\128\129].", "-"):gsub("[^%w._\128-\255]+", "-")
  local extension = name:sub(-16):match("%.%w+$") or ""
  local stem = name:sub(1, #name - #extension):gsub("^[.-]+", ""):sub(1, MAX_NAME - #extension)
  while not utf8.len(stem) do stem = stem:sub(1, -2) end
  return (stem:match(".*[^.-]") or "file") .. extension:lower()
end

-- Stores an upload as a released file, and returns its URL.
function KINDS.file.store(upload)
  local file = files.put("attachments/new", upload)
  files.delete(file.name)
  local url = "/attachments/" .. keyed_hash(file) .. "/" .. download_name(upload.name)
  files.put(url:sub(2), upload, "application/octet-stream") -- browsers neither display this type nor run it in a <script>
  uploads.release(KINDS.file, url)
  return url
end

local function requested_file(kind, request) return kind.folder .. kind.wildcards:gsub("{(%a+)}", request) end

-- Responds to an editor, who also sees unused uploads.
function uploads.serve_any(kind, request)
  return files.response(requested_file(kind, request)), 200, { ["Cache-Control"] = "private, max-age=3600" }
end

local function serve_used(kind, request)
  local name = requested_file(kind, request)
  if not is_used(kind, "/" .. name:gsub("^(pictures/.*)%.small%.jpg$", "%1.jpg")) then return "There is no such file.", 404 end
  return files.response(name)
end

-- Makes the uploads in a field public.
function uploads.add_field(kind, prefix, name)
  if #kind.fields == 0 then route("GET /" .. kind.folder .. kind.wildcards, function(request) return serve_used(kind, request) end) end
  table.insert(kind.fields, { prefix = prefix, name = name })
end

return uploads
