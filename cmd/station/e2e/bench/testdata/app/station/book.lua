object.access = "public"
object.instances = { max = 10 }

require "api"
