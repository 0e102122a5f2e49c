-- A cart expires when it is left alone, and deletes itself at the checkout.
object.instances = { max = 1000, expire = 2 }

route("POST /items", function()
  return { count = state.incr("count") }
end)

route("POST /checkout", function(request, call)
  local count = state.get("count") or fail(409, "empty", "The cart is empty.")
  objects.send(request.to, "checkout", { id = request.id, count = count })
  objects.delete("cart:" .. call.instance)
  return { count = count }
end)
