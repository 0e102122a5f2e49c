// scripts/assistant/chat.js
import { listen } from "/_station/events.js"

const $ = selector => document.querySelector(selector)
const element = (tag, properties) => Object.assign(document.createElement(tag), properties)
const url = $("main").dataset.url
let turn = {}
let tools = [] // the names of the calls that have no result yet

// Only the result of html.markdown is safe for innerHTML. A model's own text never is.
function showMessage({ role, content, html, tool_calls }) {
  if (tool_calls) tools = tool_calls.map(call => call.function.name)
  const textContent = role == "tool" ? `${tools.shift()} → ${content}` : content
  if (html) $("[role=log]").append(element("div", { className: role, innerHTML: html }))
  if (content) $("[role=log]").append(element("p", { className: role, textContent }))
  $("#reply").textContent = ""
}

function showTurn(next) {
  turn = next
  $("#welcome").hidden = $("[role=log]").hasChildNodes()
  $("#reply").hidden = !turn.round || Boolean(turn.approval)
  $("#send").hidden = Boolean(turn.round)
  $("#stop").hidden = !turn.round
  $("#approval").hidden = !turn.approval
  $("#approval b").textContent = turn.approval?.tool
  $("#approval pre").textContent = JSON.stringify(turn.approval?.input, null, 2)
  $("[role=alert]").textContent = turn.problem
}

listen(url + "/events", {
  start({ messages, text, turn }) {
    $("[role=log]").replaceChildren()
    messages.forEach(showMessage)
    $("#reply").textContent = text
    showTurn(turn)
  },
  message({ message, text, turn }) {
    if (text) $("#reply").append(text)
    if (message) showMessage(message)
    if (turn) showTurn(turn)
  },
  async status(name) {
    $("#connection").hidden = name == "live"
    if (name != "reconnecting") return
    const response = await fetch(location.href, { method: "HEAD" }).catch(() => null) // listen retries while the network is down
    if (response?.status == 401) location.reload() // the user has logged out
  },
})

// Returns the response's JSON, or shows an error and returns nothing.
async function send(method, path, body) {
  const headers = { "Content-Type": "application/json" }
  const response = await fetch(url + path, { method, headers, body: JSON.stringify(body ?? {}) }).catch(() => null)
  const result = await response?.json().catch(() => ({}))
  if (response?.ok) return result
  $("[role=alert]").textContent = result?.error ?? "That didn't work. Please try again."
}

function act(method, path, body) {
  send(method, path, body)
  $("textarea").focus() // the button is about to disappear
}

$("#allow").onclick = () => act("PUT", "/approvals/" + turn.approval.id, { approved: true })
$("#refuse").onclick = () => act("PUT", "/approvals/" + turn.approval.id, { approved: false })
$("#stop").onclick = () => act("DELETE", "/turn")

$("textarea").onkeydown = event => {
  if (event.key != "Enter" || event.shiftKey || event.isComposing) return
  event.preventDefault()
  if (!turn.round) $("form").requestSubmit()
}

$("form").onsubmit = async event => {
  event.preventDefault()
  const text = $("textarea").value
  $("form").reset()
  $("#scroll").scrollTop = 0 // the end of the conversation
  const asked = await send("POST", "", { text })
  if (!asked) return void ($("textarea").value ||= text)
  $("#left").textContent = asked.left
  if (!$("[aria-current]")) $("nav").prepend(element("a", { href: location.href, textContent: asked.title, ariaCurrent: "page" }))
}
