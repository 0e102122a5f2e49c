-- Scripts that attack a station, and scripts named near_… that stay just below a limit.
-- The line before each script lists its name and the error codes that it may end with.

--- loop_while step_limit time_limit
function GET(request, call)
while true do end
end

--- loop_repeat step_limit time_limit
function GET(request, call)
repeat local x = 1 until false
end

--- loop_for step_limit time_limit
function GET(request, call)
for i = 1, math.huge do end
end

--- loop_for_back step_limit time_limit
function GET(request, call)
for i = 1, 0, -1e-300 do end while true do end
end

--- loop_goto step_limit time_limit
function GET(request, call)
::top:: goto top
end

--- loop_tail_call step_limit time_limit
function GET(request, call)
local function f() return f() end return f()
end

--- loop_mutual_tail_calls step_limit time_limit
function GET(request, call)
local a, b function a() return b() end function b() return a() end return a()
end

--- loop_in_pcall step_limit time_limit
function GET(request, call)
while true do pcall(function() while true do end end) end
end

--- loop_of_pcalls step_limit time_limit
function GET(request, call)
while true do pcall(error, "x") end
end

--- loop_of_pcalls_deep step_limit time_limit
function GET(request, call)
local function f(n) if n > 0 then pcall(f, n - 1) end while true do end end f(20)
end

--- loop_in_xpcall_handler step_limit time_limit
function GET(request, call)
xpcall(function() error("x") end, function() while true do end end)
end

--- loop_xpcall_of_xpcall step_limit time_limit
function GET(request, call)
while true do xpcall(error, function(e) return xpcall(error, tostring) end) end
end

--- loop_after_caught_limit step_limit time_limit
function GET(request, call)
local ok = pcall(function() while true do end end) while true do end
end

--- loop_in_sort step_limit time_limit
function GET(request, call)
table.sort({ 3, 2, 1, 4 }, function(a, b) while true do end end)
end

--- loop_in_gsub step_limit time_limit
function GET(request, call)
("x"):gsub("x", function() while true do end end)
end

--- loop_in_update step_limit time_limit
function GET(request, call)
state.update("x", function() while true do end end)
end

--- loop_in_iterator step_limit time_limit
function GET(request, call)
for x in function() return 1 end do end
end

--- loop_in_gmatch step_limit time_limit
function GET(request, call)
while true do for w in ("a b c"):gmatch("%a") do end end
end

--- loop_of_builtins step_limit time_limit
function GET(request, call)
while true do math.floor(1.5) tostring(1) type(nil) end
end

--- loop_of_state_reads step_limit time_limit
function GET(request, call)
state.set("x", "y") while true do state.get("x") end
end

--- loop_of_state_lists step_limit time_limit
function GET(request, call)
for i = 1, 500 do state.set("k" .. i, i) end while true do state.all() end
end

--- loop_of_json step_limit time_limit
function GET(request, call)
local t = {} for i = 1, 200 do t[i] = { i } end while true do json.decode(json.encode(t)) end
end

--- loop_of_times step_limit time_limit
function GET(request, call)
while true do time.parse(time.iso(time.now())) end
end

--- loop_of_key_sets step_limit time_limit
function GET(request, call)
local key, keys = { kty = "RSA", e = "f____w", n = ("_"):rep(680) }, {}
for i = 1, 100 do keys[i] = key end
local token = "eyJhbGciOiJSUzI1NiJ9.e30." .. ("B"):rep(680)
while true do jwt.verify(token, { algorithm = "RS256", key = { keys = keys } }) end
end

--- loop_of_encryptions step_limit time_limit
function GET()
local key, text = ("k"):rep(32), ("x"):rep(100000)
while true do crypto.decrypt(key, crypto.encrypt(key, text, text), text) end
end

--- loop_of_sorts step_limit time_limit
function GET(request, call)
local t = {} for i = 1, 5000 do t[i] = (i * 7919) % 5003 end while true do local u = { unpack(t, 1, 200) } table.sort(u) end
end

--- loop_of_table_moves step_limit time_limit
function GET(request, call)
local t = {} for i = 1, 20000 do t[i] = i end while true do table.insert(t, 1, 0) table.remove(t, 1) end
end

--- loop_of_length step_limit time_limit
function GET(request, call)
local t = {} for i = 1, 400000 do t[i] = i end for i = 1, 400000 do t[i] = nil end while true do local n = #t end
end

--- loop_of_next step_limit time_limit
function GET(request, call)
local t = {} for i = 1, 400000 do t[i] = i end for i = 1, 399999 do t[i] = nil end while true do next(t) end
end

--- loop_of_unpack step_limit time_limit
function GET(request, call)
local t = {} for i = 1, 30000 do t[i] = i end while true do select("#", unpack(t)) end
end

--- loop_of_random step_limit time_limit
function GET(request, call)
while true do math.randomseed(1) math.random(1, 2^40) end
end

--- meta_index_function step_limit time_limit
function GET(request, call)
local t = setmetatable({}, { __index = function(t, k) while true do end end }) return t.x
end

--- meta_index_self script_failed recursion_limit step_limit time_limit
function GET(request, call)
local t = {} setmetatable(t, { __index = t }) return t.x
end

--- meta_index_ring script_failed recursion_limit step_limit time_limit
function GET(request, call)
local a, b = {}, {} setmetatable(a, { __index = b }) setmetatable(b, { __index = a }) return a.x
end

--- meta_newindex_ring script_failed recursion_limit step_limit time_limit
function GET(request, call)
local a, b = {}, {} setmetatable(a, { __newindex = b }) setmetatable(b, { __newindex = a }) a.x = 1
end

--- meta_index_recursion recursion_limit
function GET(request, call)
local t t = setmetatable({}, { __index = function(_, k) return t[k .. "x"] end }) return t.x
end

--- meta_call_recursion recursion_limit
function GET(request, call)
local t t = setmetatable({}, { __call = function() return 1 + t() end }) return t()
end

--- meta_call_ring script_failed recursion_limit step_limit time_limit
function GET(request, call)
local t = {} setmetatable(t, { __call = t }) return t()
end

--- meta_eq_loop step_limit time_limit
function GET(request, call)
local m = { __eq = function() while true do end end } return setmetatable({}, m) == setmetatable({}, m)
end

--- meta_lt_loop step_limit time_limit
function GET(request, call)
local m = { __lt = function() while true do end end } table.sort({ setmetatable({}, m), setmetatable({}, m) })
end

--- meta_concat_loop step_limit time_limit
function GET(request, call)
local t = setmetatable({}, { __concat = function() while true do end end }) return t .. "x"
end

--- meta_concat_recursion recursion_limit
function GET(request, call)
local t t = setmetatable({}, { __concat = function(a) return "x" .. t end }) return t .. "x"
end

--- meta_arithmetic_recursion recursion_limit
function GET(request, call)
local t t = setmetatable({}, { __add = function() return t + 1 end }) return t + 1
end

--- meta_tostring_loop step_limit time_limit
function GET(request, call)
return tostring(setmetatable({}, { __tostring = function() while true do end end }))
end

--- meta_tostring_recursion recursion_limit
function GET(request, call)
local t t = setmetatable({}, { __tostring = function() return "x" .. tostring(t) end }) return tostring(t)
end

--- meta_tostring_in_print step_limit time_limit
function GET(request, call)
print(setmetatable({}, { __tostring = function() while true do end end }))
end

--- meta_chain memory_limit step_limit time_limit
function GET(request, call)
local t = {} while true do t = setmetatable({}, { __index = t }) end
end

--- recursion_plain recursion_limit
function GET(request, call)
local function f() return 1 + f() end return f()
end

--- recursion_mutual recursion_limit
function GET(request, call)
local a, b function a() return 1 + b() end function b() return 1 + a() end return a()
end

--- recursion_in_pcall recursion_limit
function GET(request, call)
local function f() pcall(f) f() end f()
end

--- recursion_through_pcall recursion_limit
function GET(request, call)
local function f() local ok, e = pcall(f) if not ok then error(e, 0) end end f()
end

--- recursion_through_sort recursion_limit
function GET(request, call)
local function f() table.sort({ 1, 2 }, function() f() end) end f()
end

--- recursion_through_gsub recursion_limit
function GET(request, call)
local function f() return (("x"):gsub("x", f)) end return f()
end

--- recursion_through_update recursion_limit
function GET(request, call)
local function f() state.update("k", f) end f()
end

--- recursion_of_coroutines recursion_limit coroutine_limit
function GET(request, call)
local function f() return coroutine.wrap(f)() end return f()
end

--- recursion_with_arguments recursion_limit
function GET(request, call)
local function f(...) return 1 + f(1, ...) end return f()
end

--- recursion_by_unpack recursion_limit
function GET(request, call)
local t = {} for i = 1, 60000 do t[i] = i end local function f(...) return f(unpack(t)), ... end f(unpack(t))
end

--- recursion_of_varargs recursion_limit
function GET(request, call)
local function f(...) return f(0, ...) end return f()
end

--- recursion_unpack_far recursion_limit script_failed
function GET(request, call)
return select("#", unpack({}, 1, 1e8))
end

--- coroutine_loop step_limit time_limit
function GET(request, call)
coroutine.wrap(function() while true do end end)()
end

--- coroutine_yield_loop step_limit time_limit
function GET(request, call)
local c = coroutine.wrap(function() while true do coroutine.yield() end end) while true do c() end
end

--- coroutine_pcall_loop step_limit time_limit
function GET(request, call)
coroutine.wrap(function() while true do pcall(function() while true do end end) end end)()
end

--- coroutine_many coroutine_limit
function GET(request, call)
local t = {} while true do t[#t + 1] = coroutine.create(function() end) end
end

--- coroutine_many_in_pcall coroutine_limit
function GET(request, call)
while true do pcall(coroutine.create, function() end) end
end

--- coroutine_many_wrapped coroutine_limit
function GET(request, call)
while true do coroutine.wrap(function() coroutine.yield() end)() end
end

--- coroutine_nested_loop step_limit time_limit
function GET(request, call)
local function f(n) if n == 0 then while true do end end coroutine.wrap(f)(n - 1) end f(20)
end

--- coroutine_finished_loop step_limit time_limit
function GET(request, call)
while true do coroutine.wrap(function() end)() end
end

--- coroutine_failed_loop step_limit time_limit
function GET(request, call)
while true do coroutine.resume(coroutine.create(function() error("x") end)) end
end

--- coroutine_memory memory_limit
function GET(request, call)
local t = {} coroutine.wrap(function() local i = 0 while true do i = i + 1 t[i] = { i } end end)()
end

--- coroutine_held_memory memory_limit
function GET(request, call)
local t = {} for i = 1, 90 do t[i] = coroutine.wrap(function() local s = ("x"):rep(1e6) .. i coroutine.yield() return s end) t[i]() end
end

--- coroutine_recursion recursion_limit
function GET(request, call)
local function f() return 1 + f() end coroutine.wrap(f)()
end

--- coroutine_strings memory_limit
function GET(request, call)
coroutine.wrap(function() local s = "x" while true do s = s .. s end end)()
end

--- string_doubling memory_limit
function GET(request, call)
local s = "x" while true do s = s .. s end
end

--- string_doubling_in_pcall memory_limit
function GET(request, call)
while true do pcall(function() local s = "x" while true do s = s .. s end end) end
end

--- string_growing_list memory_limit
function GET(request, call)
local t, s = {}, ("x"):rep(1000) while true do t[#t + 1] = s .. #t end
end

--- string_many_operands memory_limit
function GET(request, call)
local s = ("x"):rep(1e6) while true do s = s .. s .. s .. s .. s .. s .. s .. s end
end

--- string_rep memory_limit
function GET(request, call)
return ("x"):rep(1e9)
end

--- string_rep_overflow memory_limit
function GET(request, call)
return ("xxxxxxxxxx"):rep(1e18)
end

--- string_rep_of_rep memory_limit
function GET(request, call)
local s = "x" while true do s = s:rep(10) end
end

--- string_concat_list memory_limit
function GET(request, call)
local t, s = {}, ("x"):rep(1e5) for i = 1, 1000 do t[i] = s end return table.concat(t)
end

--- string_concat_separator memory_limit
function GET(request, call)
local t = {} for i = 1, 1000 do t[i] = "" end return table.concat(t, ("x"):rep(1e5))
end

--- string_concat_far script_failed memory_limit step_limit time_limit
function GET(request, call)
return table.concat({}, "x", 1, 1e9)
end

--- string_format memory_limit
function GET(request, call)
local s = ("x"):rep(1e6) while true do s = string.format("%s%s", s, s) end
end

--- string_format_many memory_limit
function GET(request, call)
local s = ("x"):rep(1e6)
return string.format(("%s"):rep(100), unpack((function() local t = {} for i = 1, 100 do t[i] = s end return t end)()))
end

--- string_format_quote memory_limit
function GET(request, call)
local s = ("\n"):rep(1e6) while true do s = string.format("%q", s) end
end

--- string_gsub_growth memory_limit
function GET(request, call)
local s = "x" while true do s = s:gsub("x", "xxxxxxxx") end
end

--- string_gsub_captures memory_limit
function GET(request, call)
local s = ("x"):rep(1e4) while true do s = s:gsub("(.+)", "%1%1%1%1") end
end

--- string_gsub_function memory_limit
function GET(request, call)
local r = ("x"):rep(1e5) return (("x"):rep(1e4):gsub("x", function() return r end))
end

--- string_upper_list memory_limit
function GET(request, call)
local t, s = {}, ("x"):rep(1e5) while true do t[#t + 1] = (s .. #t):upper() end
end

--- string_reverse_list memory_limit
function GET(request, call)
local t, s = {}, ("x"):rep(1e5) while true do t[#t + 1] = (s .. #t):reverse() end
end

--- string_sub_list memory_limit
function GET(request, call)
local t, s = {}, ("x"):rep(1e5) while true do t[#t + 1] = (s .. #t):sub(2) end
end

--- string_char_list memory_limit step_limit time_limit
function GET(request, call)
local b = {} for i = 1, 5000 do b[i] = 65 end local t = {} while true do t[#t + 1] = string.char(unpack(b)) end
end

--- string_keys memory_limit
function GET(request, call)
local t, i = {}, 0 while true do i = i + 1 t[("k"):rep(100) .. i] = true end
end

--- string_tostring_numbers memory_limit
function GET(request, call)
local t, i = {}, 0 while true do i = i + 1 t[tostring(i) .. tostring(-i)] = tostring(i / 3) end
end

--- operator_arithmetic step_limit time_limit
function GET(request, call)
local s = "0." .. ("1"):rep(1.2e7) while true do local x = s + 1 end
end

--- operator_minus step_limit time_limit
function GET(request, call)
local s = "0." .. ("1"):rep(1.2e7) while true do local x = -s end
end

--- operator_less step_limit time_limit
function GET(request, call)
local s = ("x"):rep(1e7) local a, b = s .. "a", s .. "b" while true do local x = a < b end
end

--- operator_equal step_limit time_limit
function GET(request, call)
local s = ("x"):rep(1e7) local a, b = s .. "a", s .. "b" while true do local x = a == b end
end

--- operator_key step_limit time_limit
function GET(request, call)
local s = ("x"):rep(1.4e7) local t = {} while true do local x = t[s] end
end

--- operator_length step_limit time_limit
function GET(request, call)
local t = {} for i = 1, 600000 do t[i] = i end for i = 1, 600000 do t[i] = nil end while true do local n = #t end
end

--- operator_for step_limit time_limit
function GET(request, call)
local s = "0." .. ("1"):rep(1.2e7) while true do pcall(function() for i = s + 0, 1 do end end) end
end

--- pattern_lazy step_limit time_limit
function GET(request, call)
return ("a"):rep(3000):find(".-.-.-.-b")
end

--- pattern_greedy step_limit time_limit
function GET(request, call)
return ("a"):rep(3000):find(".*.*.*.*b")
end

--- pattern_classes step_limit time_limit
function GET(request, call)
return ("a"):rep(3000):match("%a*%a*%a*%a*%d")
end

--- pattern_sets step_limit time_limit
function GET(request, call)
return ("a"):rep(3000):match("[a-z]*[a-z]*[a-z]*[a-z]*%d")
end

--- pattern_captures step_limit time_limit
function GET(request, call)
return ("a"):rep(3000):match("(.-)(.-)(.-)(.-)b")
end

--- pattern_back_reference step_limit time_limit
function GET(request, call)
return ("a"):rep(3000):match("(.*)(.*)%1%2(.*)b")
end

--- pattern_in_pcall step_limit time_limit
function GET(request, call)
while true do pcall(string.find, ("a"):rep(3000), ".-.-.-.-b") end
end

--- pattern_in_coroutine step_limit time_limit
function GET(request, call)
coroutine.wrap(function() return ("a"):rep(3000):find(".-.-.-.-b") end)()
end

--- pattern_gmatch step_limit time_limit
function GET(request, call)
for w in ("a"):rep(3000):gmatch(".-.-.-.-b") do end
end

--- pattern_gsub step_limit time_limit
function GET(request, call)
return (("a"):rep(3000):gsub(".-.-.-.-b", ""))
end

--- pattern_balance step_limit time_limit
function GET(request, call)
while true do ("("):rep(1e5):find("%b()") end
end

--- pattern_frontier step_limit time_limit
function GET(request, call)
local s = ("a "):rep(1e5) while true do s:gsub("%f[%w]%w+%f[%W]", "") end
end

--- pattern_plain step_limit time_limit
function GET(request, call)
local s = ("a"):rep(1e6) while true do s:find(("a"):rep(1000) .. "b", 1, true) end
end

--- pattern_optional step_limit time_limit
function GET(request, call)
return ("a"):rep(28):find(("a?"):rep(28) .. ("a"):rep(28) .. "b")
end

--- table_append memory_limit
function GET(request, call)
local t = {} while true do t[#t + 1] = {} end
end

--- table_numbers memory_limit
function GET(request, call)
local t, i = {}, 0 while true do i = i + 1 t[i] = i + 0.5 end
end

--- table_insert memory_limit
function GET(request, call)
local t = {} while true do table.insert(t, {}) end
end

--- table_in_pcall memory_limit
function GET(request, call)
local t = {} while true do pcall(function() t[#t + 1] = { 1, 2, 3 } end) end
end

--- table_nested memory_limit
function GET(request, call)
local t = {} while true do t = { t } end
end

--- table_chain memory_limit
function GET(request, call)
local t = {} while true do t = { next = t, value = 1 } end
end

--- table_grid memory_limit
function GET(request, call)
local t = {} for i = 1, 1e5 do t[i] = {} for j = 1, 100 do t[i][j] = j end end
end

--- table_keys_of_tables memory_limit
function GET(request, call)
local t = {} while true do t[{}] = {} end
end

--- table_of_wide memory_limit
function GET(request, call)
local t = {} while true do t[#t + 1] = { a = 1, b = 2, c = 3, d = 4, e = 5, f = 6, g = 7 } end
end

--- table_sparse memory_limit
function GET(request, call)
local t = {} while true do t[#t + 1] = {} t[#t][1e6] = 1 end
end

--- table_sparse_upward memory_limit
function GET(request, call)
local all = {} while true do local t, i = {}, 1 while i < 5e5 do i = i * 2 t[i] = 1 end all[#all + 1] = t end
end

--- table_sparse_many memory_limit
function GET(request, call)
local t = {} while true do local u = {} u[30000] = 1 t[#t + 1] = u end
end

--- table_sparse_rawset memory_limit
function GET(request, call)
local t = {} while true do t[#t + 1] = rawset({}, 1e6, 1) end
end

--- table_sparse_constructor memory_limit
function GET(request, call)
local k, t = 1e6, {} while true do t[#t + 1] = { [k] = 1 } end
end

--- table_sparse_assignments memory_limit
function GET(request, call)
local t, u, v = {}, {}, {} t[1e6], u[1e6], v[1e6] = 1, 2, 3
end

--- table_sparse_swap memory_limit
function GET(request, call)
local all = {} while true do local t = { 1, 2 } t[1], t[1e6] = t[2], t[1] all[#all + 1] = t end
end

--- table_sparse_newindex memory_limit
function GET(request, call)
local all = {} while true do local u = {} local t = setmetatable({}, { __newindex = u }) t[1e6] = 1 all[#all + 1] = u end
end

--- table_sparse_in_pcall memory_limit
function GET(request, call)
local all = {} while true do pcall(function() local t = {} t[1e6] = 1 all[#all + 1] = t end) end
end

--- table_sparse_coroutine memory_limit
function GET(request, call)
coroutine.wrap(function() local t = {} while true do t[#t + 1] = {} t[#t][1e6] = 1 end end)()
end

--- table_churn_of_keys memory_limit step_limit time_limit
function GET(request, call)
local t, i = {}, 0 while true do i = i + 1 t[i .. ""] = 1 t[i .. ""] = nil end
end

--- table_concat_list_of_one memory_limit
function GET(request, call)
local t, s = {}, ("x"):rep(1e6) while true do t[#t + 1] = table.concat{ s, #t } end
end

--- table_varargs memory_limit
function GET(request, call)
local t = {} local function f(...) t[#t + 1] = { ... } end while true do f(1, 2, 3, 4, 5, 6, 7, 8, 9, 10) end
end

--- table_copies memory_limit
function GET(request, call)
local b = {} for i = 1, 1000 do b[i] = i end local t = {} while true do t[#t + 1] = { unpack(b) } end
end

--- table_metatables memory_limit
function GET(request, call)
local t = {} while true do t[#t + 1] = setmetatable({}, { __index = { #t } }) end
end

--- table_in_upvalue memory_limit
local kept = {} function GET() while true do kept[#kept + 1] = { #kept } end end

--- closure_list memory_limit
function GET(request, call)
local t = {} local i = 0 while true do i = i + 1 local x = i t[i] = function() return x end end
end

--- closure_chain memory_limit
function GET(request, call)
local f = function() end while true do local g = f f = function() return g end end
end

--- closure_upvalues memory_limit
function GET(request, call)
local t, i = {}, 0 while true do i = i + 1 local s = ("x"):rep(1000) .. i t[i] = function() return s end end
end

--- closure_gmatch memory_limit
function GET(request, call)
local t, i = {}, 0 while true do i = i + 1 t[i] = (("x"):rep(10000) .. i):gmatch("x") end
end

--- closure_wrap_gsub memory_limit
function GET(request, call)
local t = {} ("x"):rep(1e6):gsub("x", function(c) t[#t + 1] = function() return c end end)
end

--- response_string response_limit
function GET(request, call)
return ("x"):rep(2^20 + 1)
end

--- response_table response_limit
function GET(request, call)
local t = {} for i = 1, 200000 do t[i] = "item" end return t
end

--- response_shared_parts response_limit
function GET(request, call)
local t = { 1, 2, 3, 4 } for i = 1, 30 do t = { t, t } end return t
end

--- response_deep script_failed
function GET(request, call)
local t = {} for i = 1, 1000 do t = { t } end return t
end

--- response_cycle script_failed
function GET(request, call)
local t = {} t.self = t return t
end

--- response_keys response_limit
function GET(request, call)
return { [("k"):rep(2^20)] = 1 }
end

--- response_escapes response_limit
function GET(request, call)
return { ("\1"):rep(200000) }
end

--- response_header response_limit
function GET(request, call)
return "x", 200, { ["X-Big"] = ("x"):rep(2^20) }
end

--- response_headers response_limit
function GET(request, call)
local h = {} for i = 1, 10000 do h["X-" .. i] = "y" end return "x", 200, h
end

--- response_function script_failed
function GET(request, call)
return GET
end

--- response_status script_failed
function GET(request, call)
return "x", 1e9
end

--- response_nan script_failed
function GET(request, call)
return { 0/0 }
end

--- write_many staged_limit
function GET(request, call)
for i = 1, 1e7 do state.set("k" .. i, i) end
end

--- write_same step_limit time_limit
function GET(request, call)
local v = ("x"):rep(1e5) while true do state.set("k", v) end
end

--- state_find_new_fields step_limit time_limit
function GET(request, call)
for i = 1, 500 do state.set("k" .. i, { n = i }) end
for i = 1, math.huge do state.find{ sort = "f" .. i, limit = 1 } end
end

--- state_find_offset step_limit time_limit
function GET(request, call)
for i = 1, 500 do state.set("k" .. i, i) end
while true do state.find{ offset = 1e9 } end
end

--- state_count_long_list step_limit time_limit
function GET(request, call)
local list = {} for i = 1, 2e4 do list[i] = i end
while true do state.count{ where = { ".", "in", list } } end
end

--- state_count_contains step_limit time_limit
function GET(request, call)
local list = {} for i = 1, 2e4 do list[i] = 0 end
state.set("k", list)
while true do state.count{ where = { ".", "contains", 1 } } end
end

--- state_search_expands step_limit time_limit
function GET(request, call)
local v = ("\239\183\186"):rep(5e4) state.set("k", { v })
while true do state.set("k", v) state.count{ search = v, within = { ".", ".", ".", "." } } end
end

--- state_ttl_loop step_limit time_limit
function GET(request, call)
while true do state.set("k", 1, { ttl = 1 }) end
end

--- write_deletes step_limit time_limit
function GET(request, call)
while true do state.delete("k") end
end

--- write_in_pcall step_limit time_limit
function GET(request, call)
local v = ("x"):rep(1e5) while true do pcall(state.set, "k", v) end
end

--- write_incr step_limit time_limit
function GET(request, call)
while true do state.incr("n") end
end

--- write_update step_limit time_limit
function GET(request, call)
while true do state.update("n", function(n) return (n or 0) + 1 end) end
end

--- write_value value_limit
function GET(request, call)
state.set("k", ("x"):rep(2^18))
end

--- write_table_value value_limit
function GET(request, call)
local t = {} for i = 1, 1e5 do t[i] = i end state.set("k", t)
end

--- write_shared_value value_limit
function GET(request, call)
local t = { 1 } for i = 1, 40 do t = { t, t } end state.set("k", t)
end

--- write_key key_limit
function GET(request, call)
state.set(("k"):rep(513), 1)
end

--- write_key_in_pcall key_limit
function GET(request, call)
while true do pcall(state.set, ("k"):rep(513), 1) end
end

--- write_cycle script_failed
function GET(request, call)
local t = {} t.t = t state.set("k", t)
end

--- write_mixed_effects staged_limit
function GET(request, call)
local v = ("x"):rep(5000) while true do state.set("k", v) log.info(v) end
end

--- log_many staged_limit
function GET(request, call)
while true do log.info("x") end
end

--- log_prints staged_limit
function GET(request, call)
while true do print("x", 1, nil) end
end

--- log_message log_message_limit
function GET(request, call)
log.info(("x"):rep(8193))
end

--- log_print log_message_limit
function GET(request, call)
print(("x"):rep(4096), ("x"):rep(4097))
end

--- log_fields log_entry_limit
function GET(request, call)
log.info("x", { a = ("x"):rep(2^16) })
end

--- log_shared_fields log_entry_limit
function GET(request, call)
local t = { a = 1 } for i = 1, 40 do t = { a = t, b = t } end log.info("x", t)
end

--- log_in_pcall log_message_limit
function GET(request, call)
while true do pcall(log.info, ("x"):rep(1e6)) end
end

--- log_then_fail staged_limit
function GET(request, call)
for i = 1, 1e6 do log.error(("x"):rep(8000)) end error("x")
end

--- raise_giant script_failed memory_limit
function GET(request, call)
error(("x"):rep(2^24))
end

--- raise_giant_caught step_limit time_limit memory_limit
function GET(request, call)
while true do pcall(error, ("x"):rep(2^20)) end
end

--- raise_table script_failed
function GET(request, call)
local t = {} for i = 1, 1e5 do t[i] = i end error(t)
end

--- raise_cycle script_failed
function GET(request, call)
local t = {} t.t = t error(t)
end

--- raise_deep script_failed
function GET(request, call)
local t = {} for i = 1, 1e5 do t = { t } end error(t)
end

--- raise_shared script_failed
function GET(request, call)
local t = { 1 } for i = 1, 60 do t = { t, t } end error(t)
end

--- raise_nil script_failed
function GET(request, call)
error(nil)
end

--- raise_function script_failed
function GET(request, call)
error(print)
end

--- raise_tostring script_failed
function GET(request, call)
error(setmetatable({}, { __tostring = function() while true do end end }))
end

--- raise_binary script_failed
function GET(request, call)
error("\0\255\254" .. ("\r\n"):rep(1000))
end

--- raise_library_text script_failed
function GET(request, call)
error("stack overflow")
end

--- raise_in_handler script_failed
function GET(request, call)
local function h() error("again") end local _, e = xpcall(error, h) error(e)
end

--- raise_deep_trace script_failed
function GET(request, call)
local function f(n) if n == 0 then error("deep") end return 1 + f(n - 1) end return f(150)
end

--- raise_rethrow script_failed
function GET(request, call)
local function f(n) local ok, e = pcall(n > 0 and f or error, n - 1) error(tostring(e) .. e, 0) end f(12)
end

--- fail_giant big
function GET(request, call)
fail(500, "big", ("x"):rep(2^20))
end

--- fail_in_pcall no
function GET(request, call)
while true do pcall(fail, 400, "no", "no") end
end

--- fail_in_coroutine no
function GET(request, call)
coroutine.wrap(function() pcall(fail, 400, "no", "no") end)() while true do end
end

--- json_deep script_failed
function GET(request, call)
local s = ("["):rep(1e5) local v, e = json.decode(s) error(e)
end

--- json_numbers script_failed memory_limit
function GET(request, call)
local v, e = json.decode("[" .. ("1,"):rep(5e6) .. "1") error(e)
end

--- json_expand memory_limit
function GET(request, call)
local s = "[" .. ("{},"):rep(2e6) .. "{}]" return #json.decode(s)
end

--- csv_commas memory_limit
function GET(request, call)
csv.parse((","):rep(8e6), { header = false })
end

--- csv_open_quote memory_limit
function GET(request, call)
csv.parse('"' .. ("x\n"):rep(4e6))
end

--- csv_empty_lines step_limit time_limit
function GET(request, call)
local s = ("\n"):rep(6e6) while true do csv.parse(s) end
end

--- csv_short_rows memory_limit
function GET(request, call)
csv.parse(("x\n"):rep(1e6), { header = false })
end

--- csv_format_shared memory_limit
function GET(request, call)
local s, t = ('"'):rep(1e6), {} for i = 1, 100 do t[i] = { s, s } end csv.format(t)
end

--- time_unknown_zones step_limit time_limit
function GET(request, call)
local i = 0 while true do i = i + 1 pcall(time.parts, 0, "x/" .. i) end
end

--- time_long_layout step_limit time_limit memory_limit
function GET(request, call)
local s = ("%+"):rep(5e5) while true do time.format(0, s) end
end

--- utf8_long step_limit time_limit
function GET(request, call)
local s = ("é"):rep(4e6) while true do utf8.sub(s, -1) utf8.len(s) utf8.offset(s, -1e9) end
end

--- json_encode_shared memory_limit step_limit time_limit
function GET(request, call)
local t = { ("x"):rep(1000) } for i = 1, 40 do t = { t, t } end return #json.encode(t)
end

--- json_encode_list memory_limit
function GET(request, call)
local t, s = {}, { ("x"):rep(1e5) } while true do t[#t + 1] = json.encode(s) end
end

--- tonumber_long step_limit time_limit
function GET(request, call)
local s = ("1"):rep(1e6) while true do tonumber(s) end
end

--- time_far script_failed
function GET(request, call)
return time.iso(1e300)
end

--- random_range script_failed
function GET(request, call)
return math.random(1, 2^63)
end

--- setmetatable_string script_failed
function GET(request, call)
setmetatable("", { __index = {} })
end

--- library_write script_failed
function GET(request, call)
string.format = nil
end

--- global_write script_failed
function GET(request, call)
leak = 1
end

--- globals_walk script_failed
function GET(request, call)
for k, v in pairs(_G) do leak = k end error("nothing")
end

--- load_loop step_limit time_limit
while true do end

--- load_pcall_loop step_limit time_limit
while true do pcall(function() while true do end end) end

--- load_memory memory_limit step_limit time_limit
local t = {} while true do t[#t + 1] = {} end

--- load_strings memory_limit
local s = "x" while true do s = s .. s end

--- load_sparse memory_limit
local t = {} while true do t[#t + 1] = {} t[#t][1e6] = 1 end

--- load_recursion recursion_limit
local function f() return 1 + f() end f()

--- load_state source_invalid
state.set("x", 1)

--- load_error source_invalid
error("no")

--- load_future source_invalid
schedule.every(1, function() end)

--- near_steps
function GET(request, call)
for i = 1, 45000000 do local x = i end return "done"
end

--- near_recursion
function GET(request, call)
local function f(n) if n == 0 then return 0 end return 1 + f(n - 1) end return f(190)
end

--- near_stack
function GET(request, call)
local t = {} for i = 1, 60000 do t[i] = i end return select("#", unpack(t))
end

--- near_coroutines
function GET(request, call)
local t = {} for i = 1, 100 do t[i] = coroutine.create(function() end) end return #t
end

--- near_coroutines_finished
function GET(request, call)
for i = 1, 2000 do coroutine.wrap(function() end)() end return "done"
end

--- near_response
function GET(request, call)
return ("x"):rep(2^20)
end

--- near_header
function GET(request, call)
return "x", 200, { ["X-Big"] = ("x"):rep(2^15 - 9) }
end

--- near_staged
function GET(request, call)
local v = ("x"):rep(2^17 - 128) for i = 1, 60 do state.set("k" .. i, v) end return "done"
end

--- near_key
function GET(request, call)
local k = ("k"):rep(512) state.set(k, 1) return state.get(k)
end

--- near_value
function GET(request, call)
state.set("k", ("x"):rep(2^18 - 2)) return #state.get("k")
end

--- near_message
function GET(request, call)
log.info(("x"):rep(8192)) return "done"
end

--- near_entry
function GET(request, call)
log.info("x", { a = ("x"):rep(2^16 - 9) }) return "done"
end

--- near_nesting
function GET(request, call)
local t = {} for i = 1, 120 do t = { t } end return t
end

--- near_memory_table
function GET(request, call)
local t = {} for i = 1, 150000 do t[i] = { i } end return #t
end

--- near_memory_numbers
function GET(request, call)
local t = {} for i = 1, 600000 do t[i] = i end return #t
end

--- near_memory_string
function GET(request, call)
local s = "x" for i = 1, 23 do s = s .. s end return #s
end

--- near_memory_strings
function GET(request, call)
local t, s = {}, ("x"):rep(1000) for i = 1, 20000 do t[i] = s .. i end return #t
end

--- near_memory_shared
function GET(request, call)
local t, s = {}, ("x"):rep(1000000) for i = 1, 100000 do t[i] = s end return #t
end

--- near_memory_closures
function GET(request, call)
local t = {} for i = 1, 60000 do t[i] = function() return i end end return #t
end

--- near_memory_sparse
function GET(request, call)
local t = {} t[900000] = 1 return #t
end

--- near_memory_garbage
function GET(request, call)
for i = 1, 3000 do local s = ("x"):rep(100000) .. i end return "done"
end

--- near_memory_tables_of_garbage
function GET(request, call)
for i = 1, 3000 do local t = {} for j = 1, 100 do t[j] = { j } end end return "done"
end

--- near_memory_gsub
function GET(request, call)
return #((("x"):rep(1e6):gsub("x", "xxxxxxxx")))
end

--- near_memory_concat
function GET(request, call)
local t, s = {}, ("x"):rep(1e4) for i = 1, 800 do t[i] = s end return #table.concat(t)
end

--- near_memory_json
function GET(request, call)
local t = {} for i = 1, 50000 do t[i] = { i } end return #json.decode(json.encode(t))
end

--- near_pattern
function GET(request, call)
local n = 0 for w in ("word "):rep(20000):gmatch("%a+") do n = n + 1 end return n
end

--- near_pcall
function GET(request, call)
local n = 0 for i = 1, 10000 do if not pcall(error, "x") then n = n + 1 end end return n
end

--- near_sort
function GET(request, call)
local t = {} for i = 1, 20000 do t[i] = (i * 7919) % 20011 end table.sort(t, function(a, b) return a > b end) return t[1]
end

--- near_writes
function GET(request, call)
for i = 1, 30000 do state.set("k" .. i, i) end return #state.keys()
end

--- near_raise
function GET(request, call)
local ok, e = pcall(error, ("x"):rep(2^20)) return #e
end

--- markdown_references step_limit time_limit
function GET(request, call)
local text = "[a]:" .. ("x"):rep(16000) .. "\n\n" .. ("[a] "):rep(4000)
while true do pcall(html.markdown, text) end
end

--- markdown_lists step_limit time_limit
function GET(request, call)
local text = ("+ "):rep(30) .. "a" .. ("\n"):rep(32000)
while true do pcall(html.markdown, text) end
end
