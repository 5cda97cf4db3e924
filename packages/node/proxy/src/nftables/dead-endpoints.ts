/**
 * Two rules keep new TCP connections from being lost at an endpoint that has died. They stand in a table of their own,
 * so that services work also where the kernel lacks what these rules need.
 *
 * A killed server refuses connections until its slice has changed. The kernel forgets a connection that is refused, and
 * cannot send its first packet elsewhere. So the first refusal is dropped: the client sends that packet again after a
 * second, and an endpoint is chosen again. The second refusal reaches the client. Both refusals acknowledge the same
 * sequence number.
 *
 * The kernel remembers a connection that its server has reset, by default for 10 s. A new connection from the same port
 * would follow the old one to its endpoint, which may be gone. So the kernel is told to forget such a connection after
 * a second. The same holds for a connection that got no answer, so a SYN that is repeated after a machine's death finds
 * another endpoint.
 */
import type { IpFamily } from '@flotilla/base';
import type { TableKeeper } from '@flotilla/linux';
import { type NftTable, createNftTable } from './nft-table.ts';
import { familySyntax } from './ruleset.ts';

/** The bit in the mark of a connection that could have gone to another endpoint. */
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
