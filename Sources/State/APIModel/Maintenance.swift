/// The two checks with which an operator takes a node or a service out of rotation.
public enum Maintenance {
    public static let nodeCheckID = "_node_maintenance"
    public static let servicePrefix = "_service_maintenance:"

    public static func isMaintenance(checkID: String) -> Bool {
        checkID == self.nodeCheckID || checkID.hasPrefix(self.servicePrefix)
    }
}
