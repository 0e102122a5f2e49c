-- Stores the editor's pictures. framework/luahost/BUNDLED.md explains the decisions.
--
--   pictures/ID.jpg        a picture; ID is the start of its hash
--   pictures/ID.small.jpg  its thumbnail
--   pictures/unused/ID     written when the picture was last uploaded, or removed from an entry

-- try_resize works like image.resize, but returns nil and the error code if the image is invalid.
local _, private = ...
local try_resize = private.try_resize

local declare = require "station.web.declare"

local pictures = {}
local files, image = files, image -- a script may use these names for globals of its own
local fields = {} -- the key prefix and the name of each image field

local KEEP = 30 * 24 * 60 * 60 -- seconds for which an undo can bring a picture back
local MARKS = { prefix = "pictures/unused/", limit = 1000 }
local THUMBNAIL = { width = 216, height = 156, fit = "cover" }

-- Returns the ID in a picture's URL, or nil if the value is anything else.
function pictures.id(url) return type(url) == "string" and url:match("^/pictures/(" .. ("%x"):rep(32) .. ")%.jpg$") or nil end

function pictures.exists(url) return pictures.id(url) and files.exists(url:sub(2)) end

local function is_used(url)
  for _, field in ipairs(fields) do
    if state.count{ prefix = field.prefix, where = { field.name, "=", url } } > 0 then return true end
  end
end

-- Lets `sweep` delete a picture after KEEP seconds, unless an entry uses it then.
function pictures.release(url)
  if pictures.id(url) then files.put("pictures/unused/" .. pictures.id(url), time.iso(), "text/plain") end
end

-- Cancels `release`.
function pictures.keep(url)
  if pictures.id(url) then files.delete("pictures/unused/" .. pictures.id(url)) end
end

-- Keeps the released pictures that an undo or a script has put back, so that their earlier release no longer counts.
local function keep_used()
  local urls = {}
  for i, mark in ipairs(files.list(MARKS)) do urls[i] = "/" .. mark.name:gsub("/unused/", "/") .. ".jpg" end
  if #urls == 0 then return end
  for _, field in ipairs(fields) do
    local used = state.group{ prefix = field.prefix, where = { field.name, "in", urls }, by = field.name }
    for _, group in ipairs(used) do pictures.keep(group.value) end
  end
end

-- Deletes up to ten of the pictures that have been released for long enough.
function pictures.sweep()
  keep_used()
  local left, oldest = 10, time.now() - KEEP
  for _, mark in ipairs(files.list(MARKS)) do
    if mark.time < oldest and left > 0 then
      local stem = mark.name:gsub("/unused/", "/")
      if not is_used("/" .. stem .. ".jpg") then
        files.delete(stem .. ".jpg")
        files.delete(stem .. ".small.jpg")
      end
      files.delete(mark.name)
      left = left - 1
    end
  end
end

-- Raises an error for the usual mistakes in the options of image.resize, which cannot run while the script loads.
function pictures.check_options(o)
  declare.options(o, { width = "number", height = "number", fit = "string", quality = "number" })
  assert((o.fit or "contain") == "contain" or o.fit == "cover" and o.width and o.height,
    'picture: fit must be "contain", or "cover" with both width and height')
end

-- Stores an upload as a released picture, and returns its URL, or nil and the name of a text.
function pictures.store(upload, options)
  local file, code = try_resize(upload, "pictures/new/upload.jpg", options)
  if not file then return nil, code == "image_too_large" and "large_picture" or "bad_picture" end
  local stem = "pictures/" .. file.hash:sub(1, 32)
  files.put(stem .. ".jpg", files.get(file.name), file.type)
  files.delete(file.name)
  image.resize(stem .. ".jpg", stem .. ".small.jpg", THUMBNAIL)
  pictures.release("/" .. stem .. ".jpg")
  return "/" .. stem .. ".jpg"
end

-- The handler for editors, who also see unused pictures.
function pictures.serve_any(request)
  return files.response("pictures/" .. request.file), 200, { ["Cache-Control"] = "private, max-age=3600" }
end

local function serve_used(request)
  if not is_used("/pictures/" .. request.file:gsub("%.small%.jpg$", ".jpg")) then return "There is no such picture.", 404 end
  return files.response("pictures/" .. request.file)
end

-- Makes the pictures in a field public.
function pictures.add_field(prefix, name)
  if #fields == 0 then route("GET /pictures/{file}", serve_used) end
  table.insert(fields, { prefix = prefix, name = name })
end

return pictures
