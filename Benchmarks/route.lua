-- Repeats one request, and checks each response. Arguments: the method, the path, a file with the body, and a text
-- that each response must contain. `{n}` in the path or the body becomes twelve digits that no other request has.
local method, path, body, expected, unchanging
local number = (100000 + os.time() % 100000) * 1000000

local ffi = require("ffi")
ffi.cdef("int clock_gettime(int clock, long *time);")
local time = ffi.new("long[2]")

local function now()
    ffi.C.clock_gettime(1, time)
    return tonumber(time[0]) + tonumber(time[1]) / 1e9
end

-- The count begins again with each further connection, because the TLS handshakes would take much of a short round.
local outstanding, most, began, count, worker = 0, 0, 0, 0, nil
rate = 0

setup = function(thread) worker = thread end

done = function() print("After the handshakes: " .. worker:get("rate")) end

init = function(arguments)
    method, path, expected = arguments[1], arguments[2], arguments[4]
    body = io.open(arguments[3]):read("*a")
    if not string.find(path .. body, "{n}", 1, true) then
        unchanging = wrk.format(method, path, nil, body ~= "" and body or nil)
    end
end

-- A search for a pattern would take longer than the request, if the body is large.
local function numbered(text)
    local place = string.find(text, "{n}", 1, true)
    return place and text:sub(1, place - 1) .. number .. numbered(text:sub(place + 3)) or text
end

request = function()
    number, outstanding = number + 1, outstanding + 1
    if outstanding > most then most, began, count = outstanding, now(), 0 end
    return unchanging or wrk.format(method, numbered(path), nil, numbered(body))
end

response = function(status, headers, text)
    outstanding, count = outstanding - 1, count + 1
    rate = count / (now() - began)
    if status ~= 200 or not string.find(text, expected, 1, true) then
        print("wrk: status " .. status .. ": " .. string.sub(text, 1, 300))
        wrk.thread:stop()
    end
end
