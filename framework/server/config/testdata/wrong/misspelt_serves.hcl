transport "http" {
  listen = "0.0.0.0:8080"
  serve  = "objects"
  hosts  = ["app.example.com"]
}
transport "http" {
  listen = "0.0.0.0:8081"
  serves = "object"
  rate   = 10
}
transport "other" {
  program = "./other"
  listen  = "0.0.0.0:8082"
  server  = "example.com"
}
