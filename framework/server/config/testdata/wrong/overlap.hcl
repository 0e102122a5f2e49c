transport "http" {
  listen = "0.0.0.0:8001"
  serves = "objects"
}
