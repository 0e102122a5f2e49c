-- scripts/booking.lua
object.access = { GET = "public", POST = "public" }

local owner = "you@example.com" -- receives the daily summary
local zone = "Europe/Berlin"
local slot_minutes = 45 -- length of an appointment
local opening_hours = { -- 13.5 means 13:30
  Tuesday = { { 9, 12 }, { 13.5, 18 } },
  Wednesday = { { 9, 12 }, { 13.5, 18 } },
  Thursday = { { 9, 12 }, { 13.5, 20 } },
  Friday = { { 9, 12 }, { 13.5, 18 } },
  Saturday = { { 9, 14 } },
}

object.schedules = { { cron = "0 18 * * *", tz = zone, run = "send_summary" } } -- every day at 18:00

local validate = require "station.validate"
local web = require "station.web"
local page = embed "page.html"
local bookings_page = embed "bookings.html"
route("GET /site.css", embed "lib/site.css")

local DAY = 24 * 3600
local DATE, CLOCK = "%A, %B %-d", "%H:%M"
local BOOKING = {
  at = { type = "integer", message = "Please choose a time." },
  name = { max = 100 },
  phone = { max = 50, pattern = "%D*%d.*", message = "Please enter your phone number." },
  email = { type = "email", optional = true },
}

-- Formats t in the salon's time zone. The default layout shows the date and time. Returns nil if t is nil.
local function format_time(t, layout)
  return t and time.format(t, layout or DATE .. " at " .. CLOCK, zone)
end

-- Returns the available slots for the next two weeks in two forms: a list of days and a set of start times.
local function available_slots()
  local days, available = {}, {}
  local date = time.parts(time.now(), zone)
  for _ = 1, 14 do
    date.hour, date.min, date.sec = 0, 0, 0
    local midnight = time.from(date)
    local weekday = format_time(midnight, "%A")
    local slots = {}
    for _, hours in ipairs(opening_hours[weekday] or {}) do
      for minute = hours[1] * 60, hours[2] * 60 - slot_minutes, slot_minutes do
        date.min = minute
        local at = time.from(date)
        if at > time.now() and not state.get("booking:" .. at) then
          table.insert(slots, { at = at, clock = format_time(at, CLOCK) })
          available[at] = true
        end
      end
    end
    if #slots > 0 then
      table.insert(days, { date = format_time(midnight, DATE), slots = slots })
    end
    date.day = date.day + 1
  end
  return days, available
end

local function upcoming_bookings()
  return state.find{ prefix = "booking:", where = { "at", ">", time.now() }, limit = 1000 }
end

-- Reports whether there are already ten upcoming bookings with this value in the given field.
local function has_reached_limit(field, value)
  local where = { { "at", ">", time.now() }, { field, "=", value } }
  return state.count{ prefix = "booking:", where = where } >= 10
end

local function render(request, err)
  local days, available = available_slots()
  local at = tonumber(request.at)
  if at and not available[at] then
    at = nil
    err = "Sorry, that time is no longer available. Please choose another."
  end
  local booking = state.get("booking:" .. tostring(request.booked))
  local values = {
    days = days,
    at = at,
    selected = format_time(at),
    booked = booking and format_time(tonumber(request.booked)),
    error = err,
    name = tostring(request.name or ""),
    phone = tostring(request.phone or ""),
    email = tostring(request.email or ""),
  }
  return html.render(page, values), err and 422 or 200, "text/html"
end

function GET(request)
  return render(request)
end

function POST(request, call)
  local booking, _, problem = validate(request, BOOKING)
  local _, available = available_slots()
  if not booking or not available[booking.at] then
    return render(request, problem) -- render explains that the time is not available
  end
  local at, email = booking.at, booking.email and booking.email:lower()
  local ip = call.ip or "unknown"
  if has_reached_limit("ip", ip) or (email and has_reached_limit("email", email)) then
    return render(request, "You already have ten upcoming appointments. Please call us to book more.")
  end

  state.set("booking:" .. at, { at = at, name = booking.name, phone = booking.phone, email = email, ip = ip })
  if email then
    schedule.after(0, "notify_customer", { at = at }, { name = "notify " .. at })
  end
  return nil, 303, { Location = "/?booked=" .. at }
end

-- Returns a calendar invitation. The UID stays the same, so the reminder does not add a second event.
local function invitation(booking)
  local function utc(t)
    return time.format(t, "%Y%m%dT%H%M%SZ", "UTC")
  end
  local lines = {
    "BEGIN:VCALENDAR",
    "VERSION:2.0",
    "PRODID:-//Salon//Booking//EN",
    "METHOD:REQUEST",
    "BEGIN:VEVENT",
    "UID:" .. booking.at .. "-" .. owner,
    "DTSTAMP:" .. utc(time.now()),
    "DTSTART:" .. utc(booking.at),
    "DTEND:" .. utc(booking.at + slot_minutes * 60),
    "SUMMARY:Haircut",
    "ORGANIZER:mailto:" .. owner,
    "ATTENDEE:mailto:" .. booking.email,
    "END:VEVENT",
    "END:VCALENDAR",
  }
  return { filename = "invite.ics", type = "text/calendar; method=REQUEST", content = table.concat(lines, "\r\n") .. "\r\n" }
end

-- Sends the confirmation, then schedules itself to send a reminder one day before the appointment.
-- The email address is unverified, so the message must not include any text that the visitor entered.
function notify_customer(request)
  local booking = state.get("booking:" .. request.at)
  if not booking or not booking.email then
    return -- the booking was canceled
  end
  mail.send{
    to = booking.email,
    reply_to = owner,
    subject = "Your haircut appointment",
    text = "See you on " .. format_time(request.at) .. "!",
    attachments = { invitation(booking) },
  }
  local remind_at = request.at - DAY
  if remind_at > time.now() then
    schedule.at(remind_at, "notify_customer", request, { name = "notify " .. request.at })
  end
end

-- Emails tomorrow's appointments to the owner.
function send_summary()
  local tomorrow = format_time(time.now() + DAY, DATE)
  local lines = {}
  for _, row in ipairs(upcoming_bookings()) do
    local at = row.value.at
    if format_time(at, DATE) == tomorrow then
      table.insert(lines, format_time(at, CLOCK) .. " " .. row.value.name .. ", " .. row.value.phone)
    end
  end
  if #lines > 0 then
    mail.send{ to = owner, subject = "Appointments for " .. tomorrow, text = table.concat(lines, "\n") }
  end
end

web.route("GET /bookings", { access = "user" }, function()
  local rows = upcoming_bookings()
  for _, row in ipairs(rows) do
    row.date = format_time(row.value.at)
  end
  return html.render(bookings_page, { bookings = rows }), 200, "text/html"
end)

web.route("POST /bookings", { access = "user" }, function(request)
  state.delete("booking:" .. tostring(request.cancel))
  return nil, 303, { Location = "/bookings" }
end)

function test_prevents_double_booking(_, call)
  local function book(at, name)
    local _, status = POST({ at = at, name = name, phone = "030 1234" }, call)
    return status
  end
  local days = available_slots()
  local at = days[#days].slots[1].at
  assert(book(at, "Ada") == 303)
  assert(book(at, "Ada") == 422)
  assert(book(at + 60, "Bob") == 422) -- not the start of a slot
end

function test_limits_upcoming_bookings()
  local function book(ip, email)
    local days = available_slots()
    local request = { at = days[#days].slots[1].at, name = "Ada", phone = "030 1234", email = email }
    local _, status = POST(request, { ip = ip })
    return status
  end
  for _ = 1, 10 do
    assert(book("192.0.2.1", "ada@example.com") == 303)
  end
  assert(book("192.0.2.1", "bob@example.com") == 422)
  assert(book("192.0.2.2", "ada@example.com") == 422)
  assert(book("192.0.2.2", "bob@example.com") == 303)
end

function test_sends_confirmation_reminder_and_summary(_, call)
  local emails, invite = {}, nil
  test.answer(function(email)
    invite = email.attachments[1]
    table.insert(emails, email.to[1] .. ": " .. email.text)
  end)
  local days = available_slots()
  local slot = days[#days].slots[1]
  POST({ at = slot.at, name = "Ada", phone = "030 1234", email = "ada@example.com" }, call)

  test.advance(slot.at - time.now() - 2 * DAY)
  assert(#emails == 1)
  assert(emails[1] == "ada@example.com: See you on " .. format_time(slot.at) .. "!")
  assert(invite.content:find("DTSTART:" .. time.format(slot.at, "%Y%m%dT%H%M", "UTC")))

  test.advance(2 * DAY)
  table.sort(emails)
  assert(#emails == 3)
  assert(emails[2] == emails[1]) -- the reminder has the same text as the confirmation
  assert(emails[3] == owner .. ": " .. slot.clock .. " Ada, 030 1234")
end
