cluster_listen = "8002"
advertise      = "0.0.0.0:8002"
join           = "one.example.com"
join_token     = ["hunter2"]
replace        = "Station 2"
