transport "http" {
  hosts      = ["app.example.com"]
  rate       = 10
  proxies    = ["10.0.0.2"]
  max_body   = 1000
}
transport "http" {
  listen = "0.0.0.0:8001"
  serves = "objects"
  hosts  = ["app.example.com", "https://App.example.com/notes", "example.com:8080", "two words", "[::1]", "*.example.com", ""]
  proxies = ["10.0.0.2", "10.0.0.0/33", "proxy.example.com"]
  rate   = -1
}
transport "http" {
  listen = "[::]:8080"
  serves = "object"
}
transport "http" {
  serves = "objects"
}
transport "http" {
  listen = "app.example.com:80"
  serves = "objects"
}
