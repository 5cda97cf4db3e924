/**
 * Defines two nftables rules that keep new TCP connections from failing at an endpoint that has died. The rules are in
 * a separate table, so that Services still work on a kernel that lacks the features these rules need.
 *
 * A killed pod refuses connections until it is removed from its EndpointSlice. The kernel deletes the conntrack entry
 * of a refused connection, but cannot send the SYN to another endpoint. So one rule drops the first RST: the client
 * retransmits its SYN after a second, and an endpoint is chosen again. A second RST does reach the client. It is
 * recognized because both RSTs acknowledge the same sequence number.
 *
 * By default, conntrack keeps the entry of a connection that the server has reset for 10 s. A new connection from the
 * same source port would match that entry and go to the same endpoint, which may no longer exist. So the other rule
 * shortens this timeout to one second. It does the same for an unanswered SYN, so that a SYN that is retransmitted
 * after a machine has died can go to another endpoint.
 */
import type { IpFamily } from '@flotilla/base';
import type { TableKeeper } from '@flotilla/linux';
import { type NftTable, createNftTable } from './nft-table.ts';
import { familySyntax } from './ruleset.ts';

/**
 * The conntrack mark bit that is set on a connection whose route has more than one endpoint, so that a retry can reach
 * a different one.
 */
export const hasChoiceMark = 0x8000;

export function createDeadEndpointTable(family: IpFamily, keeper: TableKeeper): NftTable {
  const { ip } = familySyntax[family];
  const rules = `
  tcp flags & (syn | rst) == 0 accept
  ct state new ct status dnat ct timeout set "brief"
  ct status dying ct mark & ${hasChoiceMark} != 0 tcp flags & rst != 0 goto refusal`;
  const options = {
    table: `${ip} flotilla-dead-endpoints`,
    skeleton: `
ct timeout brief { protocol tcp; l3proto ${ip}; policy = { close: 1, syn_sent: 1 }; }
set refused-once { typeof tcp ackseq; flags dynamic,timeout; timeout 10s; }
chain refusal { tcp ackseq != @refused-once add @refused-once { tcp ackseq } drop; }
chain arriving {
  type filter hook prerouting priority 0${rules}
}
chain leaving {
  type filter hook output priority 0${rules}
}`,
  };
  return createNftTable(options, { keeper, isOptional: true });
}
