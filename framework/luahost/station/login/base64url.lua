-- Encodes bytes as URL-safe Base64 without padding. crypto.base64_decode reverses it.
return function(bytes) return (crypto.base64(bytes):gsub("[+/=]", { ["+"] = "-", ["/"] = "_", ["="] = "" })) end
