/** Tests the parsing of IPv4 and IPv6 CIDR ranges. */
import { parseIpRange, parseIpv4Range } from '@flotilla/base';
import t from 'tap';

void t.test('parseIpRange and parseIpv4Range return the address as written along with the bounds of the range', (t) => {
  t.strictSame(parseIpRange('::1:2/112'), {
    family: 'IPv6',
    address: 0x1_0002n,
    first: 0x1_0000n,
    last: 0x1_ffffn,
    prefixLength: 112,
  });
  t.strictSame(parseIpv4Range('0.0.1.2/24'), { address: 258, first: 256, size: 256, prefixLength: 24 });
  t.equal(parseIpv4Range('255.255.255.255/0')?.size, 2 ** 32);
  t.end();
});

void t.test('parseIpRange and parseIpv4Range return undefined for a string that is not a valid CIDR range', (t) => {
  const texts = ['', '10.0.0.0', '10.0.0.0/', '10.0.0.0/33', '10.0.0.0/8/8', '10.0.0/8', '::/129', 'fe80::1%eth0/64'];
  for (const text of texts) t.equal(parseIpRange(text) ?? parseIpv4Range(text), undefined, text);
  t.equal(parseIpv4Range('::/0'), undefined, 'a range of IPv6 is none of IPv4');
  t.end();
});
