-- The script of the histories with instances. instances_test.go describes the requests, and sets `object.instances`.

function POST(request, call)
  if request.to then objects.send(request.to, "receive", request.call) end
  if request.delete then
    objects.delete("o:" .. call.instance)
    return
  end
  state.set("write " .. request.call, true)
  if request.index then state.set("indexed", request.call) end
  if request.file then files.put("file-" .. request.call, "content") end
  log.info("call " .. request.call)
end

create = POST

function receive(number)
  state.incr("message " .. number)
end
