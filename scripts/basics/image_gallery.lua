-- An image gallery: open http://basics_image_gallery.localhost:8001 in a browser to upload,
-- view and remove images.
--
-- Never trust an upload: the client controls the file's name, media type and content. This script
-- generates its own file names and detects the image type from the content.

object = {
  name = "image gallery",
  description = "A website for uploading and viewing images",
  version = "1.0.0",
  author = "dbbasic",
}

local page = embed "page.html"
object.error_page = embed "lib/error.html" -- displays errors raised with `fail`
route("GET /site.css", embed "lib/site.css")

local max_images = 100
local max_bytes = 5 * 1024 * 1024

-- kind detects the media type from a file's first bytes. SVG is deliberately not accepted,
-- because it can contain scripts.
local function kind(bytes)
  if bytes:sub(1, 8) == "\137PNG\r\n\26\n" then return "image/png" end
  if bytes:sub(1, 3) == "\255\216\255" then return "image/jpeg" end
  if bytes:sub(1, 6) == "GIF87a" or bytes:sub(1, 6) == "GIF89a" then return "image/gif" end
  if bytes:sub(1, 4) == "RIFF" and bytes:sub(9, 12) == "WEBP" then return "image/webp" end
end

-- The state maps each image's file name to its title.
local function find(id) return state.get(id) and id or fail(404, "no_such_image", "Image not found.") end

-- add stores a file, given as an upload or a string. If the call fails, its writes are rolled back.
local function add(title, file, size)
  local length = type(title) == "string" and utf8.len(title) or 0
  if length < 1 or length > 100 then fail(422, "title_required", "Enter a description of up to 100 characters.") end
  if size > max_bytes then fail(422, "too_large", "The image is larger than 5 MiB.") end
  if state.count() >= max_images then fail(422, "full", "The gallery is full. Remove an image first.") end
  local id = crypto.uuid() -- these IDs sort by creation time
  files.put(id, file)
  files.put(id, file, kind(files.get(id)) or fail(422, "no_image", "Upload a PNG, JPEG, GIF or WebP image."))
  state.set(id, title)
  log.info("Image uploaded", { id = id, title = title, size = size })
end

function GET() return html.render(page, { images = state.list{ reverse = true, limit = max_images } }), 200, "text/html" end

function POST(request, call)
  local upload = call.files.image or fail(422, "image_required", "Choose an image.")
  add(request.title, upload, upload.size)
  return nil, 303, { Location = "/" } -- redirect to the gallery
end

local image = route("GET /images/{id}", function(request) return files.response(find(request.id)) end)

local remove = route("POST /remove", function(request)
  local id = find(tostring(request.id))
  files.delete(id)
  state.delete(id)
  log.info("Image removed", { id = id })
  return nil, 303, { Location = "/" }
end)

-- Tests cannot upload files, but files.put also accepts a string.
local gif = "GIF89a\1\0\1\0\0\0\0;"

local function assert_error(code, ok, err) assert(not ok and err.code == code, not ok and err.code) end

function test_detects_image_types()
  assert(kind("\137PNG\r\n\26\n...") == "image/png" and kind("\255\216\255\224") == "image/jpeg")
  assert(kind(gif) == "image/gif" and kind("RIFF\0\0\0\0WEBPVP8 ") == "image/webp")
  local svg = "<svg xmlns='http://www.w3.org/2000/svg'/>"
  for _, bytes in ipairs{ "", "GIF", "\137PNG", svg, "<!doctype html>", " " .. gif, "RIFF\0\0\0\0WAVE" } do
    assert_error("no_image", pcall(add, "Trap", bytes, #bytes))
  end
end

function test_shows_and_removes()
  add([[<script>alert("1")</script>]], gif, #gif)
  local id, body = files.list()[1].name, GET()
  assert(body:find('src="/images/' .. id .. '" alt="&lt;script&gt;alert(&#34;1&#34;)', 1, true) and not body:find("<script", 1, true))
  assert(image({ id = id }))
  remove({ id = id })
  assert(#files.list() == 0 and #state.keys() == 0)
  for _, wrong in ipairs{ id, "", "..", "/a.gif", "a\0", ("x"):rep(10000) } do
    assert_error("no_such_image", pcall(image, { id = wrong }))
    assert_error("no_such_image", pcall(remove, { id = wrong }))
  end
end

function test_is_bounded()
  for _, title in ipairs{ "", ("x"):rep(101), 5, json.null } do assert_error("title_required", pcall(add, title, gif, #gif)) end
  assert_error("too_large", pcall(add, "Huge", gif, max_bytes + 1))
  for _ = 1, max_images do add(("ü"):rep(100), gif, #gif) end
  assert_error("full", pcall(add, "One more", gif, #gif))
  assert_error("image_required", pcall(POST, {}, { files = {} }))
end
