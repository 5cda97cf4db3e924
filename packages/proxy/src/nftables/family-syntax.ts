/** The words of nftables that differ between the IP families. A table belongs to one family: so services and policies have two tables each. */
import type { IpFamily } from '@flotilla/base';

export interface FamilySyntax {
  /** The family of a table, and the header whose fields a rule reads. */
  readonly ip: string;
  /** The type of its addresses in sets. */
  readonly address: string;
  /** The field that says which protocol follows. Kernels do not accept `meta l4proto` in sets of ranges. */
  readonly protocol: string;
}

export const familySyntax: Readonly<Record<IpFamily, FamilySyntax>> = {
  IPv4: { ip: 'ip', address: 'ipv4_addr', protocol: 'ip protocol' },
  IPv6: { ip: 'ip6', address: 'ipv6_addr', protocol: 'ip6 nexthdr' },
};
