import JSON
import Units

// Turns arguments into Envoy's JSON. Most have Envoy's names, but in CamelCase.

extension EnvoyExtension {
    /// One of Envoy's messages. It travels as an `xds.type.v3.TypedStruct`, so Serai needs no schema for it.
    public struct Settings: Sendable {
        public let typeURL: String
        public let json: JSONValue

        public var typedStruct: [UInt8] {
            EnvoyEncoding.bytes(1, Array(self.typeURL.utf8)) + EnvoyEncoding.bytes(2, EnvoyEncoding.object(self.json))
        }

        public init(_ type: String, _ fields: [String: JSONValue]) {
            (self.typeURL, self.json) = ("type.googleapis.com/envoy.extensions." + type, JSONValue(fields))
        }
    }

    /// The settings of its filter or access log. Nil if it has none for this protocol.
    /// - Parameter cluster: leads to the `target`.
    public func settings(isHTTP: Bool, cluster: String) -> Settings? {
        guard self.problem == nil, isHTTP || !self.needsHTTP else { return nil }
        let filters: String = isHTTP ? "filters.http." : "filters.network."
        var config: [String: JSONValue] = Conversion(cluster: cluster)
            .fields(self.arguments["Config"] ?? self.arguments["PluginConfig"] ?? .null)
        switch self.kind {
        case nil, .propertyOverride: return nil
        case .lua:
            return Settings(
                filters + "lua.v3.Lua", ["default_source_code": .with("inline_string", .string(self.script))])
        case .wasm:
            config["failure_policy"] = .string(self.isRequired ? "FAIL_CLOSED" : "FAIL_OPEN")
            config["capability_restriction_config"] = config.removeValue(forKey: "capability_restriction_configuration")
            return Settings(filters + "wasm.v3.Wasm", ["config": JSONValue(config)])
        case .authorization:
            if !isHTTP {
                config = config.filter { ["grpc_service", "stat_prefix", "include_peer_certificate"].contains($0.key) }
            }
            config["stat_prefix"] = config["stat_prefix"] ?? .string("response")
            config["transport_api_version"] = .string("V3")
            return Settings(filters + "ext_authz.v3.ExtAuthz", config)
        case .accessLog:
            var log: [String: JSONValue] = [:]
            for name in ["body", "attributes", "resource_attributes"] { log[name] = config.removeValue(forKey: name) }
            config["log_name"] = config["log_name"] ?? .string(self.isInbound ? "inbound" : "outbound")
            config["grpc_stream_retry_policy"] = config.removeValue(forKey: "retry_policy")
            config["transport_api_version"] = .string("V3")
            log["common_config"] = JSONValue(config)
            return Settings("access_loggers.open_telemetry.v3.OpenTelemetryAccessLogConfig", log)
        }
    }

    /// Envoy passes a request on when its script fails. So a required script is wrapped. Its lines keep their numbers.
    private var script: String {
        let written: String = self.arguments["Script"]?.text ?? ""
        // Envoy takes no intentions while it loads a script. Hooks don't interrupt compiled code.
        let loading: String = """
            jit.off() debug.sethook(function() error("the script takes too long to load") end, "", 2e7); (function(...) \(written)
            end)()
            debug.sethook() jit.on()
            assert(envoy_on_request or envoy_on_response, "the script has neither envoy_on_request nor envoy_on_response")
            """
        guard self.isRequired else { return loading }
        return "local function load_script() \(loading)\nend\n\(Self.wrapper)"
    }

    private static let wrapper: String = """
        local pcall, tostring, type, iterate, getmetatable = pcall, tostring, type, pairs, getmetatable
        local running, yield, handlers = coroutine.running, coroutine.yield, setmetatable({}, {__mode = "k"})
        -- Envoy would end the script, and pass the request on.
        coroutine.yield = function(...)
          if handlers[running()] then error("a handler must not yield", 2) end
          return yield(...)
        end
        -- Envoy locks headers until a loop over them has ended, which it never does after an error.
        local function each(map)
          if type(map) ~= "userdata" then return iterate(map) end
          local all, place = {}, 0
          for name, value in iterate(map) do all[#all + 1] = {name, value} end
          return function()
            place = place + 1
            if all[place] then return all[place][1], all[place][2] end
          end
        end
        pairs = each
        -- Envoy forwards a message while a script waits for chunks or trailers, but not while it waits for the body.
        local trailers
        local function buffer(methods)
          trailers = methods.trailers
          methods.trailers = function(handle)
            handle:body()
            return trailers(handle)
          end
          methods.bodyChunks = function(handle)
            local done = false
            return function()
              if done then return nil end
              done = true
              return handle:body()
            end
          end
        end
        local function guarded(inner, refuse)
          return inner and function(handle)
            if not trailers then buffer(getmetatable(handle)) end
            handlers[running()] = true
            local ok, problem = pcall(inner, handle)
            if not ok then
              pcall(function() handle:logErr(tostring(problem)) end)
              refuse(handle, "a required script has failed")
            end
          end
        end
        load_script()
        envoy_on_request = guarded(envoy_on_request, function(handle, text)
          handle:respond({[":status"] = "500"}, text)
        end)
        envoy_on_response = guarded(envoy_on_response, function(handle, text)
          for name in each(handle:headers()) do handle:headers():remove(name) end
          handle:headers():replace(":status", "500")
          handle:body(true):setBytes(text)
        end)
        """
}

private struct Conversion {
    let cluster: String

    func fields(_ object: JSONValue) -> [String: JSONValue] {
        var result: [String: JSONValue] = [:]
        for (name, value) in object.fields {
            var snake: String = ""
            for letter in name {
                snake += letter.isUppercase && snake.last?.isLowercase == true ? "_\(letter)" : "\(letter)"
            }
            result[snake.asciiLowercased] = self.value(value, of: name)
        }
        return result
    }

    private func value(_ value: JSONValue, of name: String) -> JSONValue {
        switch name {
        case "GrpcService", "HttpService": return self.service(value, isGRPC: name == "GrpcService")
        case "Timeout", "BufferFlushInterval", "BaseInterval", "MaxInterval":
            let time: UInt64 = GoDuration.parse(value.text ?? "")?.rawValue ?? 0
            return .string("\(time / 1_000_000_000).\(String(time % 1_000_000_000 + 1_000_000_000).dropFirst())s")
        case "RetryBackOff":
            return JSONValue(self.fields(value).merging(["base_interval": .string("1s")]) { own, _ in own })
        case "VmConfig":
            let runtime: String = "envoy.wasm.runtime." + (value.fields["Runtime"]?.text ?? "v8")
            return JSONValue(self.fields(value).merging(["runtime": .string(runtime)]) { $1 })
        case "Configuration":
            return JSONValue(["@type": .string("type.googleapis.com/google.protobuf.StringValue"), "value": value])
        case "KeyValues": return value
        case "AllowedCapabilities": return JSONValue(value.fields.mapValues { _ in JSONValue.object([]) })
        case "StatusOnError": return .with("code", value)
        case "SafeRegex": return .with("regex", value)
        case "AllowedHeaders": return .with("patterns", self.value(value, of: ""))
        case "AuthorizationResponse": return JSONValue(self.fields(value).mapValues { JSONValue.with("patterns", $0) })
        case "Body": return Self.logged(value)
        case "Attributes", "ResourceAttributes": return Self.attributes(value)
        default:
            if case .array(let items) = value { return .array(items.map { self.value($0, of: "") }) }
            if case .object = value { return JSONValue(self.fields(value)) }
            return value
        }
    }

    private func service(_ value: JSONValue, isGRPC: Bool) -> JSONValue {
        var fields: [String: JSONValue] = self.fields(value)
        let timeout: JSONValue = fields.removeValue(forKey: "target")?.fields["timeout"] ?? .string("1s")
        let cluster: JSONValue = .string(self.cluster)
        if isGRPC {
            var server: [String: JSONValue] = ["cluster_name": cluster]
            server["authority"] = fields.removeValue(forKey: "authority")
            (fields["envoy_grpc"], fields["timeout"]) = (JSONValue(server), timeout)
        } else {
            fields["server_uri"] = JSONValue(["uri": cluster, "cluster": cluster, "timeout": timeout])
        }
        return JSONValue(fields)
    }

    /// OpenTelemetry's `AnyValue`. Envoy takes single values only as text.
    private static func logged(_ value: JSONValue) -> JSONValue {
        switch value {
        case .object: .with("kvlist_value", Self.attributes(value))
        case .array(let items): .with("array_value", .with("values", .array(items.map(Self.logged))))
        case .string: .with("string_value", value)
        case .null, .bool, .number: .with("string_value", .string(String(decoding: value.encoded(), as: UTF8.self)))
        }
    }

    private static func attributes(_ object: JSONValue) -> JSONValue {
        let pairs: [JSONValue] = object.fields.sorted { $0.key < $1.key }.map { name, value in
            JSONValue(["key": .string(name), "value": Self.logged(value)])
        }
        return .with("values", .array(pairs))
    }
}

extension JSONValue {
    fileprivate static func with(_ name: String, _ value: JSONValue) -> JSONValue { JSONValue([name: value]) }
}
