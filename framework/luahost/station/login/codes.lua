-- The codes of a second factor: time-based one-time passwords (TOTP, RFC 6238) and recovery codes. A factor has the Base32 seed in
-- `secret`, the last time step that was used in `step`, and the hashes of the unused recovery codes in `recovery`. Those are one string,
-- because every request decodes the account.

local _, private = ...
local count = private.count
local audit = require "station.login.audit"
local common = require "station.login.common"

local codes = {}
local step_length = 30 -- seconds
local recovery_length = 24 -- characters; earlier releases created codes with 16
local limits = {
  { name = "incorrect codes for an account", max = 5, seconds = common.period },
  { name = "incorrect codes for an account", max = 20, seconds = 24 * 60 * 60 },
}

-- Turns each byte of a random hexadecimal string into one Base32 character, which keeps five of its bits.
function codes.base32(hex)
  return (hex:gsub("..", function(byte)
    local index = tonumber(byte, 16) % 32 + 1
    return ("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"):sub(index, index)
  end))
end

function codes.grouped(code, separator) return code:gsub("....", "%0" .. separator):sub(1, -2) end

local function normalized(code)
  if type(code) == "number" then return ("%06.0f"):format(code) end -- JSON drops leading zeros
  code = common.bounded(code):gsub("[%s-]", ""):upper()
  local is_recovery = #code >= 16
  return is_recovery and code:gsub("[01]", { ["0"] = "O", ["1"] = "L" }) or code -- a recovery code has neither digit
end

local function hash_of(factor, code) return crypto.hmac_sha256(factor.secret, code):sub(1, 32) .. " " end

-- Replaces a factor's recovery codes and returns them. Each has 120 random bits, so it needs neither a slow hash
-- nor a rate limit.
function codes.new_recovery(factor)
  local list = {}
  factor.recovery = ""
  for i = 1, 10 do
    local code = codes.base32(crypto.random_hex(recovery_length))
    list[i], factor.recovery = codes.grouped(code:lower(), "-"), factor.recovery .. hash_of(factor, code)
  end
  return list
end

function codes.recovery_left(factor) return (select(2, factor.recovery:gsub(" ", ""))) end

-- Returns the time step for which a code is valid, or nil. The clocks may differ by one step.
function codes.step_of(secret, code)
  local now = math.floor(time.now() / step_length)
  for step = now + 1, now - 1, -1 do
    if crypto.constant_time_equal(crypto.totp(secret, step * step_length), normalized(code)) then return step end
  end
end

-- Accepts a code once, and returns true. The caller must save the account. Otherwise returns nil, a message, a status and a reason.
function codes.accept(account, code)
  local factor = account.factor
  code = normalized(code)
  if code == "" then return nil, common.say "code_required", 401, "code_required" end

  local hash = hash_of(factor, code)
  local function is_first_use() return count("used " .. hash, 1, 3 * step_length) == 0 end -- outlasts a rollback

  -- A recovery code is exempt from the limits and starts new counters, so someone who knows the password cannot lock the user out.
  local rest, found = factor.recovery:gsub(hash, "")
  if found > 0 and is_first_use() then
    factor.recovery = rest
    audit.act_as(account.name)
    audit.change("recovery code used", account.name)
    return true
  end

  local id, step = crypto.sha256(factor.secret .. factor.recovery), codes.step_of(factor.secret, code)
  local is_correct = step and step > factor.step
  for i, limit in ipairs(limits) do
    local wrong, seconds = audit.count(limit, "codes " .. i .. id, is_correct and 0 or 1, account.name)
    if wrong >= limit.max then return nil, common.try_again("too_many_codes", seconds), 429, "wrong_code" end
  end
  if not (is_correct and is_first_use()) then return nil, common.say "wrong_code", 401, "wrong_code" end
  factor.step = step
  return true
end

return codes
