-- Repeats one request, and checks each response. Arguments: the method, the path, a file with the body, and a text
-- that each response must contain. `{n}` in the path or the body becomes a number that no other request has.
local method, path, body, expected, unchanging
local number = os.time() % 100000 * 1000000

init = function(arguments)
    method, path, expected = arguments[1], arguments[2], arguments[4]
    body = io.open(arguments[3]):read("*a")
    if not string.find(path .. body, "{n}", 1, true) then
        unchanging = wrk.format(method, path, nil, body ~= "" and body or nil)
    end
end

request = function()
    number = number + 1
    return unchanging or wrk.format(method, (path:gsub("{n}", number)), nil, (body:gsub("{n}", number)))
end

response = function(status, headers, text)
    if status ~= 200 or not string.find(text, expected, 1, true) then
        print("wrk: status " .. status .. ": " .. string.sub(text, 1, 300))
        wrk.thread:stop()
    end
end
