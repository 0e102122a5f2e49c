return { total = function(n) return n * 10 end }
