-- A simulated OpenID Connect provider. Unlike a real one, it accepts a code more than once. Its key is used nowhere else.
local provider = { issuer = "https://id.example", exchanges = 0 }

local private = [[
-----BEGIN PRIVATE KEY-----
MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQCTDuuBEhxYJe9s
AZXm7crUuupFvqwbPcIV5zNVFY/nZLPNbdbdjiAApGOK7xGbkBKKZeUQhYW+Z+yE
/RXAnR/FYe121o4Dp8kKhbC24TCBJX1m+KQZ3kcfULlGecxDqlkjeOaWB5DGihaX
MB9b+pmPa5FncARaUg/YwSKLsZ+bHzHwNpWt7WHQBPmPXap+zer96shq030deQCZ
UZYsJLJMC+cURxgoG00jkMAsXHH4pt94J/tWMXh1pnYGcPqO7QjQ7PAv4Y6xvIhP
uwapZklk+oTzg13hTrAOmcDQ3v7EH2JzeQZE9UC5aiOcBQ5Ehiq/T7/GOvfpt37N
wP2OiioZAgMBAAECggEACEwgdhMhRcj4KhIp1NKIbfnQ45gHSm8w3v8BSrTxfmcU
bQwcQjp1bEvaMPndtrcJkMUAiG7cNbrT4coM2uYSp5anqRugfizOn1kdOChbDgJh
QbjYO3xq62Wo2oTfRVccee+lpQPuw4EBlsy4jD5GwUyasukjWbxFGCAHlLW0MXKa
fGww/O6Zrt6feZfs9VtvKyFgaBWbneiICkg6v34LEJFL2LMfutleYhRySk2GEHUy
mrx43PcUlUvnnwnlOEZC1zXPiaHt9FJvl2NvXuDFnKejC/N2MXvkDOYhfl2qe6x0
3juXJv5k86bGW+7YoBm5eEsCOToperRqHC4xiBx/AQKBgQDI1l3/u+GgnNJJfva8
B0euA2xrmzSzS2gGlPURx4CAmdwoHGT2FdAUt+3NVLTg9OvnFhdHyGxZRlEIoRkv
6NprGWX4zqQLAQr0orcf3ILUOX0OZ6SferhUdy8sC4ceY3YFM/W6TUNXl6qd9FKH
71o4lJmg093e7ol328qriqh5gQKBgQC7cyRiA3OTi0YMdJ8KNYUPOryz6BweIDfa
gyyosIiIQxjjZss9XiWuUyzQfIZCEysIueoZGmZki72yAgv7lV861tx3lTNdsw4c
SAWzcZRyvAuL3Q99aeMmdCXTGLinq8OvwjlzxQyONe5Aomd9xN6TO3MWJ8QmwAdt
G06O6ueMmQKBgQCnMgb5IlFYo5VRCDiiGjFrRYBaKNB7vvfwGsvWrE5nQS+N2O2Y
DFq5FNIM0UrvyBYnwDVLVigVPjuxwmO0hdZnuLIyqtzYKFsVg+yNwsbLpLxeZJwh
BEo2Ty5fLY2kF8sl07brDO1WG3Y3nzGh5vomBlfLEvYvZEffF4QmwP02gQKBgAWS
WpZ/O8Q6844TOVb4WEgnmsxOLefHVWGtXHp3JNfIBslbmNbuIXiZCE/6I5N7NmBA
BnFQk5KRhMXxwaFswzPghxUW3jv+woCcs26uBZeTd1Rk8bzslM/jy+wGZBa3yE1F
HKgQR1tCxx4stZ7LZ0JBFh6md/Ie6xmXIjKlUNShAoGAZv3sax5TH7XjzzM7L37u
3CDJp9yiuVLT9iyE49837wdO4l0ewHO2bwsJQ48qjFvmwMJkD3FriHk+Y508pqsj
l8V43YKJnLyxykP+qudzoZaBomXyYxbFWXZkPnAN+qDjifkQ1SrKxlzQZlnRw6O6
8C1Ghn90HjTiuGFmNdSK0JI=
-----END PRIVATE KEY-----
]]
local modulus = table.concat{
  "kw7rgRIcWCXvbAGV5u3K1LrqRb6sGz3CFeczVRWP52SzzW3W3Y4gAKRjiu8Rm5ASimXlEIWFvmfshP0VwJ0fxWHtdtaOA6fJCoWwtuEwgSV9ZvikGd5HH1C5",
  "RnnMQ6pZI3jmlgeQxooWlzAfW_qZj2uRZ3AEWlIP2MEii7Gfmx8x8DaVre1h0AT5j12qfs3q_erIatN9HXkAmVGWLCSyTAvnFEcYKBtNI5DALFxx-KbfeCf7",
  "VjF4daZ2BnD6ju0I0OzwL-GOsbyIT7sGqWZJZPqE84Nd4U6wDpnA0N7-xB9ic3kGRPVAuWojnAUORIYqv0-_xjr36bd-zcD9jooqGQ",
}

local codes, algorithm = {}, "RS256"

-- A test can change these documents. It can also set provider.form_only, to refuse Basic authentication, and provider.is_down.
provider.discovery = {
  issuer = provider.issuer, authorization_endpoint = provider.issuer .. "/auth", token_endpoint = provider.issuer .. "/token",
  jwks_uri = provider.issuer .. "/keys",
}
provider.keys = { keys = { { kty = "RSA", e = "AQAB", n = modulus } } }
provider.userinfo = {}

local function answer(request)
  local path = request.url:match("^https://[^/]+(.*)")
  if path == "/.well-known/openid-configuration" then return { json = provider.discovery } end
  if path == "/keys" then return { json = provider.keys } end
  if path == "/userinfo" then return { json = request.headers.authorization and provider.userinfo } end
  if provider.is_down then return { status = 503 } end
  if provider.form_only and (request.headers.authorization or not request.form.client_secret) then
    return { status = 401, json = { error = "invalid_client" } }
  end
  provider.exchanges = provider.exchanges + 1
  local token = codes[request.form.code[1]]
  return token and { json = { id_token = token, access_token = "access" } } or { status = 400, json = { error = "invalid_grant" } }
end

function provider.use_es256()
  algorithm, private = "ES256", [[
-----BEGIN EC PRIVATE KEY-----
MHcCAQEEINx+16XqL4T1Bn+lJVH1tcoyJeHKPwZGoTJF1EYOVCTIoAoGCCqGSM49
AwEHoUQDQgAEn6l2mfDgp8ztcIpnwNIBlvdNuGyvXPLFsA6EQmrqtMAXjuqnCEIH
237P3wAqhO7052khQcRJ6AGpVXU5KEkoOg==
-----END EC PRIVATE KEY-----
]]
  table.insert(provider.keys.keys, {
    kty = "EC", crv = "P-256", x = "n6l2mfDgp8ztcIpnwNIBlvdNuGyvXPLFsA6EQmrqtMA", y = "F47qpwhCB9t-z98AKoTu9OdpIUHESegBqVV1OShJKDo",
  })
end

function provider.start() test.answer(answer) end

-- Logs a subject in at the URL that a site redirected to, and returns the callback's query.
-- `changes` replaces claims, or removes those that are false.
function provider.authorize(url, subject, changes)
  local claims = { iss = provider.issuer, aud = "club", sub = subject, nonce = url:match("nonce=(%x+)") }
  claims.exp = math.floor(time.now()) + 300
  for name, value in pairs(changes or {}) do claims[name] = value or nil end
  local code = crypto.random_token()
  codes[code] = jwt.sign(claims, { algorithm = algorithm, key = private })
  return { code = code, state = url:match("state=([^&]+)") }
end

return provider
