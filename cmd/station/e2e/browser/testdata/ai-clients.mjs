// TestAIClients runs this file. Each scenario runs once for each client, and all of them run at the same time.
import assert from "node:assert/strict"
import dns from "node:dns"
import http from "node:http"
import OpenAI from "openai"
import { Chat } from "@ai-sdk/react" // the class behind useChat
import { DefaultChatTransport } from "ai"

const { STATION, PROVIDER, API_KEY, SITE, COOKIE } = process.env
const { lookup } = dns
dns.lookup = (_, ...rest) => lookup("127.0.0.1", ...rest) // not every system resolves *.localhost

// Each client returns the answer's text, or throws.
const clients = {
  async openai({ token, content, fetch, signal }) {
    const client = new OpenAI({ baseURL: STATION + "/v1", apiKey: token ?? await logIn(), fetch, maxRetries: 0 })
    const stream = await client.chat.completions.create({ model: "any", stream: true, messages: [{ role: "user", content }] }, { signal })
    let text = ""
    for await (const chunk of stream) text += chunk.choices[0].delta.content ?? ""
    return text
  },
  async useChat({ token, content, fetch, signal }) {
    const headers = { Authorization: `Bearer ${token ?? await logIn()}` }
    const chat = new Chat({ transport: new DefaultChatTransport({ api: STATION + "/api/chat", headers, fetch }) })
    if (signal) signal.onabort = () => chat.stop()
    await chat.sendMessage({ text: content })
    if (chat.error) throw chat.error
    return chat.lastMessage.parts.map(part => part.text).join("")
  },
}

async function send(url, options) {
  const response = await fetch(url, { method: "POST", ...options })
  assert(response.ok, `${url}: ${response.status}`)
  return response.text()
}

const logIn = () => send(STATION + "/session")

// after returns a fetch function that calls act once the response so far matches a pattern.
const after = (pattern, act) => async (...request) => {
  const response = await fetch(...request)
  let seen = ""
  function transform(chunk, output) {
    output.enqueue(chunk)
    if (pattern.test(seen)) return
    seen += Buffer.from(chunk)
    if (pattern.test(seen)) act()
  }
  return new Response(response.body.pipeThrough(new TransformStream({ transform })), response)
}

// hidingAbort returns a fetch function that calls act during the response, and then ends the body normally, as some proxies do.
// It uses node:http, because fetch drops unread data when a response is aborted.
const hidingAbort = act => (url, { method, headers, body }) => new Promise((resolve, reject) => {
  http.request(url, { method, headers: Object.fromEntries(new Headers(headers)) }, response => {
    let seen = ""
    response.on("data", chunk => {
      if (!seen.includes("Hello") && (seen + chunk).includes("Hello")) act()
      seen += chunk
    })
    response.on("error", () => resolve(new Response(seen))).on("end", () => reject(new Error("the response was not aborted")))
  }).on("error", reject).end(body)
})

const fails = ask => assert.rejects(ask(), /could not finish/)
const scenarios = {
  async slow(ask, provider) {
    assert.equal(await ask({ token: API_KEY, fetch: after(/Hello.*ping/s, () => provider("finish")) }), "Hello world")
  },
  async canceled(ask, provider) {
    const stop = new AbortController()
    await ask({ signal: stop.signal, fetch: after(/Hello/, () => stop.abort()) })
    await provider("closed")
  },
  async cut(ask, provider) {
    const token = await logIn()
    const logOut = () => send(STATION + "/session", { method: "DELETE", headers: { Authorization: `Bearer ${token}` } })
    await assert.rejects(ask({ token, fetch: hidingAbort(logOut) }), /cut off/)
    await provider("closed")
    await assert.rejects(ask({ token }), /Please log in/)
  },
  refused: fails,
  unfinished: fails,
  error: fails,
  garbled: fails,
}

const padding = "x".repeat(70000) // the transport streams a body of this size to the station
await Promise.all(Object.entries(clients).flatMap(([client, ask]) => Object.entries(scenarios).map(async ([scenario, run]) => {
  const name = `${scenario}-${client}`
  await run(options => ask({ content: `${name} ${padding}`, ...options }), action => send(`${PROVIDER}/${action}/${name}`))
  console.log("passed:", name)
})))

// A page of the site sends its cookie. The provider must not get the empty message that a failed answer leaves behind.
let reason
const chat = new Chat({
  transport: new DefaultChatTransport({ api: SITE + "/api/chat", headers: { Cookie: COOKIE, Origin: SITE } }),
  messages: [{ id: "failed", role: "assistant", parts: [{ type: "text", text: "" }] }],
  onFinish: ({ finishReason }) => { reason = finishReason },
})
await chat.sendMessage({ text: "length" })
assert.ifError(chat.error)
assert.equal(reason, "length")
console.log("passed: cookie")

// A client that ignores the error event still gets an error from fetch.
const headers = { Authorization: `Bearer ${await logIn()}`, "Content-Type": "application/json" }
const body = JSON.stringify({ stream: true, messages: [{ content: "cut-fetch" }] })
const logOut = () => send(STATION + "/session", { method: "DELETE", headers })
const response = await after(/Hello/, logOut)(STATION + "/v1/chat/completions", { method: "POST", headers, body })
await assert.rejects(response.text(), /terminated/)
console.log("passed: fetch")

// A user's batch of questions leaves room for other users, although it exceeds the object's 20 long requests.
const batchToken = await logIn()
const batch = await Promise.all(Array.from({ length: 30 }, (_, i) => fetch(STATION + "/v1/chat/completions", {
  method: "POST",
  headers: { ...headers, Authorization: `Bearer ${batchToken}` },
  body: JSON.stringify({ stream: true, messages: [{ content: `slow-${i}` }] }),
})))
assert.deepEqual(batch.map(({ status }) => status).sort(), [...Array(3).fill(200), ...Array(27).fill(429)])
await assert.rejects(clients.useChat({ token: batchToken, content: "over-limit" }), /wait for your other answers/)
assert.equal(await clients.openai({ content: "other-user" }), "Hello world")

// A finished answer no longer counts.
const accepted = batch.findIndex(({ ok }) => ok)
await send(`${PROVIDER}/finish/slow-${accepted}`)
await batch[accepted].text()
assert.equal(await clients.openai({ token: batchToken, content: "next-question" }), "Hello world")
await Promise.all(batch.filter(({ bodyUsed }) => !bodyUsed).map(({ body }) => body.cancel()))
console.log("passed: batch")
