/**
 * Bits in the mark of a connection, with which the rules of the kubelet and of the proxy let a machine's firewall decide about published
 * ports. docs/decisions/the-firewall-decides.md describes the way of a packet. The proxy uses the lower 16 bits for itself.
 */
export const firewallMarks = {
  /** The kubelet's rules have found that the connection comes from outside, and that the firewall has not seen it yet. */
  unchecked: 0x1000_0000,
  /** The proxy serves the destination, but has left it as it is, so that the firewall sees what the client has asked for. */
  held: 0x2000_0000,
  /** The firewall has accepted the connection, and the proxy has then translated its destination. */
  admitted: 0x4000_0000,
} as const;
