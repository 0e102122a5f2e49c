-- A shop mounts its chat behind a guard. The chat passes each question to a provider, and reports the question and its answer to the shop.
-- An answer can take longer than the chat takes to expire.
object.instances = { max = 1000, expire = 1 }
object.access = "public"

route("POST /questions", function(question, call)
  state.set("latest", question.id)
  state.set("text:" .. question.id, "")
  objects.send(call.tenant, "asked", { id = question.id })
  http.send{ url = question.provider, body = "", name = question.id, chunk = "received", done = "finished" }
end)

function received(batch, call)
  local key = "text:" .. call.job.name
  for _, item in ipairs(batch) do state.set(key, state.get(key) .. item.data) end
end

function finished(response, call)
  local id = call.job.name
  objects.send(call.tenant, "answered", { id = id, text = state.get("text:" .. id), status = response.status })
end

route("GET /page", function(_, call)
  return { shop = call.tenant, guest = call.guest, latest = state.get("latest") }
end)
