/** Tests the parsing of IPv4 and IPv6 CIDR ranges. */
import {
  canonicalAddress,
  cidrsOverlap,
  ipNumber,
  ipText,
  parseIpRange,
  parseIpv4Range,
  shortIpv6,
} from '@flotilla/base';
import ipaddr from 'ipaddr.js';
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

void t.test('parseIpRange rejects what Kubernetes rejects, although ipaddr.js accepts it', async (t) => {
  for (const cidr of ['010.0.0.0/8', '0x7f.0.0.1/8', '10.1/16', '2130706433/8', 'fe80::1%eth0/64'])
    t.strictSame([parseIpRange(cidr), ipaddr.isValidCIDR(cidr)], [undefined, true], cidr);
});

void t.test('::1.2.3.4 is not an IPv4-mapped address, although ipaddr.js takes it for one', async (t) => {
  t.equal(ipaddr.process('::1.2.3.4').toString(), '1.2.3.4');
  t.equal(ipNumber('::1.2.3.4'), 0x0102_0304n);
  t.strictSame(['::1.2.3.4', '::FFFF:1.2.3.4', 'fe80:0::1%eth0'].map(canonicalAddress), [
    '::102:304',
    '1.2.3.4',
    'fe80::1',
  ]);
});

void t.test('ipText shortens every arrangement of zero groups as the URL standard does', async (t) => {
  const addresses = Array.from({ length: 256 }, (_, bits) => bits.toString(2).padStart(8, '0').split('').join(':'));
  t.strictSame(
    addresses.map((address) => ipText(ipNumber(address) ?? 0n, 'IPv6')),
    addresses.map(shortIpv6),
  );
});

void t.test('CIDRs overlap only within one family', async (t) => {
  t.strictSame(
    ['::/64', '::100/120', '0.0.0.0/0'].map((cidr) => cidrsOverlap('::/120', cidr)),
    [true, false, false],
  );
});
