/** Kubernetes' CEL libraries for IP addresses and CIDR ranges, as in `cidr('10.0.0.0/8').containsIP('10.1.2.3')`. */
import { isIP } from 'node:net';
import { type IpRange, ipText, parseIpRange } from '@flotilla/base';
import {
  type CelType,
  type CostModel,
  type Functions,
  type Opaque,
  type Overload,
  type Parameter,
  type Value,
  exactly,
  createFailure,
  hasKind,
  memberOverload,
  nothing,
  opaqueType,
  parameters,
  perCharacter,
  globalOverload,
  scaleRange,
  stringScanCost,
  costSizeOf,
  sumRanges,
  types,
} from '@flotilla/cel';
import { containsAddress, isMapped, rangeText } from '../../validation/addresses.ts';

const { string } = parameters;

const ipType = opaqueType<IpRange>('net.IP');
const cidrType = opaqueType<IpRange>('net.CIDR');

const addressText = ({ address, family }: IpRange): string => ipText(address, family);
const addressValue = (ip: IpRange): Opaque => ipType.make(ip, addressText(ip), ip.family === 'IPv4' ? 4 : 16);
const networkValue = (network: IpRange): Opaque =>
  cidrType.make(network, rangeText(network), Math.ceil(network.prefixLength / 8));

function parseAddress(text: string): Value {
  const range = parseIpRange(`${text}/0`);
  const quoted = JSON.stringify(text);
  if (text.includes('%') && isIP(text) !== 0)
    return createFailure(`IP address ${quoted} with zone value is not allowed`);
  if (!range) {
    const cause = `ParseAddr(${quoted}): unable to parse IP`;
    return createFailure(`IP Address ${quoted} parse error during conversion from string: ${cause}`);
  }
  return isMapped(text) ? createFailure(`IPv4-mapped IPv6 address ${quoted} is not allowed`) : addressValue(range);
}

function parseNetwork(text: string): Value {
  const range = /\/(?:0|[1-9]\d*)$/u.test(text) ? parseIpRange(text) : undefined;
  const quoted = JSON.stringify(text);
  const problem = 'network address parse error during conversion from string';
  if (!range) {
    const cause = text.includes('/') ? 'unable to parse IP' : "no '/'";
    return createFailure(`${problem}: ${problem}: netip.ParsePrefix(${quoted}): ${cause}`);
  }
  if (isMapped(addressText(range)))
    return createFailure(`${problem}: IPv4-mapped IPv6 address ${quoted} is not allowed`);
  return networkValue(range);
}

const liesInAny =
  (...cidrs: readonly string[]) =>
  (address: IpRange): boolean =>
    cidrs.map(parseIpRange).some((range) => range && containsAddress(range, address));

const isUnspecified = liesInAny('0.0.0.0/32', '::/128');
const isLoopback = liesInAny('127.0.0.0/8', '::1/128');
const isLinkLocalMulticast = liesInAny('224.0.0.0/24', 'ff02::/16');
const isLinkLocalUnicast = liesInAny('169.254.0.0/16', 'fe80::/10');
const isMulticast = liesInAny('224.0.0.0/4', 'ff00::/8', '255.255.255.255/32');
const isGlobalUnicast = (address: IpRange): boolean =>
  ![isUnspecified, isLoopback, isMulticast, isLinkLocalUnicast].some((test) => test(address));

/** The size range of an address in bytes, from IPv4 to IPv6. */
const addressSize = { min: 4, max: 16 };

/**
 * Returns the CEL cost model of `containsIP` or `containsCIDR`. The cost is higher if the argument is a CIDR, or a
 * string that must be parsed.
 */
function covering(isText: boolean, isNetwork: boolean): CostModel {
  return {
    estimate: ([, other]) => ({
      cost: sumRanges(
        scaleRange(sumRanges(addressSize, addressSize), perCharacter),
        isNetwork ? sumRanges(scaleRange(addressSize, perCharacter), exactly(1)) : nothing,
        isText && other ? scaleRange(other.size, perCharacter) : nothing,
      ),
    }),
    actual([network = null, other = null]) {
      const size = costSizeOf(network);
      const again = isNetwork ? Math.ceil(size * perCharacter) + 1 : 0;
      return Math.ceil(2 * size * perCharacter) + again + (isText ? Math.ceil(costSizeOf(other) * perCharacter) : 0);
    },
  };
}

/** Returns the overloads of `containsIP` or `containsCIDR`, whose argument may be a parsed value or a string. */
function coverFunction(inner: Parameter<Opaque>, parse: (text: string) => Value): readonly Overload[] {
  const isNetwork = inner === cidrType;
  const run = (outer: Opaque, value: Opaque): boolean => {
    const network = cidrType.contentOf(outer);
    if (!isNetwork) return containsAddress(network, ipType.contentOf(value));
    const other = cidrType.contentOf(value);
    return network.prefixLength <= other.prefixLength && containsAddress(network, other);
  };
  return [
    memberOverload({
      takes: [cidrType, string],
      gives: types.bool,
      cost: covering(true, isNetwork),
      run([outer, text]) {
        const value = parse(text);
        return hasKind(value, 'opaque') ? run(outer, value) : value;
      },
    }),
    memberOverload({
      takes: [cidrType, inner],
      gives: types.bool,
      cost: covering(false, isNetwork),
      run: ([outer, value]) => run(outer, value),
    }),
  ];
}

const reading = stringScanCost({ of: 0 });
const parsing = (gives: CelType, run: (text: string) => Value, cost = reading): readonly Overload[] => [
  globalOverload({ takes: [string], gives, cost, run: ([text]) => run(text) }),
];
const addressTest = (test: (address: IpRange) => boolean): readonly Overload[] => [
  memberOverload({ takes: [ipType], gives: types.bool, run: ([value]) => test(ipType.contentOf(value)) }),
];

function isCanonical(text: string): Value {
  const value = parseAddress(text);
  return ipType.accepts(value) ? addressText(ipType.contentOf(value)) === text : value;
}

const masked = (network: IpRange): Opaque => networkValue({ ...network, address: network.first });

export const addressFunctions: Functions = new Map([
  [
    'ip',
    [
      ...parsing(ipType.type, parseAddress),
      memberOverload({
        takes: [cidrType],
        gives: ipType.type,
        run: ([value]) => addressValue(cidrType.contentOf(value)),
      }),
    ],
  ],
  ['isIP', parsing(types.bool, (text) => ipType.accepts(parseAddress(text)))],
  ['ip.isCanonical', parsing(types.bool, isCanonical, stringScanCost({ of: 0, times: 2 }))],
  [
    'family',
    [
      memberOverload({
        takes: [ipType],
        gives: types.int,
        run: ([value]) => (ipType.contentOf(value).family === 'IPv4' ? 4n : 6n),
      }),
    ],
  ],
  ['isUnspecified', addressTest(isUnspecified)],
  ['isLoopback', addressTest(isLoopback)],
  ['isLinkLocalMulticast', addressTest(isLinkLocalMulticast)],
  ['isLinkLocalUnicast', addressTest(isLinkLocalUnicast)],
  ['isGlobalUnicast', addressTest(isGlobalUnicast)],
  ['cidr', parsing(cidrType.type, parseNetwork)],
  ['isCIDR', parsing(types.bool, (text) => cidrType.accepts(parseNetwork(text)))],
  ['containsIP', coverFunction(ipType, parseAddress)],
  ['containsCIDR', coverFunction(cidrType, parseNetwork)],
  [
    'masked',
    [memberOverload({ takes: [cidrType], gives: cidrType.type, run: ([value]) => masked(cidrType.contentOf(value)) })],
  ],
  [
    'prefixLength',
    [
      memberOverload({
        takes: [cidrType],
        gives: types.int,
        run: ([value]) => BigInt(cidrType.contentOf(value).prefixLength),
      }),
    ],
  ],
  [
    'string',
    [
      globalOverload({ takes: [ipType], gives: types.string, run: ([value]) => addressText(ipType.contentOf(value)) }),
      globalOverload({
        takes: [cidrType],
        gives: types.string,
        run: ([value]) => rangeText(cidrType.contentOf(value)),
      }),
    ],
  ],
]);
