/** Kubernetes' CEL library for semantic versions, as in `semver('1.2.3').isLessThan(semver('1.10.0'))`. */
import {
  type CelType,
  type Functions,
  type Overload,
  type Sign,
  type Value,
  createFailure,
  memberOverload,
  opaqueType,
  parameters,
  globalOverload,
  stringScanCost,
  signOf,
  types,
} from '@flotilla/cel';

const { bool, string } = parameters;

interface Version {
  readonly major: bigint;
  readonly minor: bigint;
  readonly patch: bigint;
  /**
   * The pre-release identifiers, such as `rc` and `1` in `1.0.0-rc.1`. A pre-release sorts before its release, `1.0.0`.
   */
  readonly pre: readonly string[];
}

const version = opaqueType<Version>('kubernetes.Semver');

const number = '(0|[1-9][0-9]{0,19})';
const before = '(?:0|[1-9][0-9]*|[0-9]*[A-Za-z-][0-9A-Za-z-]*)';
const build = '[0-9A-Za-z-]+';
const pattern = new RegExp(
  `^${number}\\.${number}\\.${number}(?:-(${before}(?:\\.${before})*))?(?:\\+${build}(?:\\.${build})*)?$`,
  'u',
);

export function parseVersion(text: string): Value {
  if (text === '') return createFailure('Version string empty');
  if (text.split('.').length < 3) return createFailure('No Major.Minor.Patch elements found');
  const [, major = '', minor = '', patch = '', pre] = pattern.exec(text) ?? [];
  if (major === '') return createFailure(`Invalid character(s) found in version ${JSON.stringify(text)}`);
  const content = { major: BigInt(major), minor: BigInt(minor), patch: BigInt(patch), pre: pre?.split('.') ?? [] };
  return version.make(content, `${major}.${minor}.${patch}-${pre ?? ''}`);
}

/** Normalizes a loosely written version. For example, `v1.02` becomes `1.2.0`. */
function normalized(text: string): string {
  const [major = '', minor = '0', ...rest] = text.replace(/^v/u, '').split('.');
  const patch = rest.length === 0 ? '0' : rest.join('.');
  return [major, minor, patch].map((part) => part.replace(/^0+(?=\d)/u, '')).join('.');
}

/**
 * Compares two pre-release identifiers. Numeric identifiers are compared by value, and sort before alphanumeric
 * identifiers.
 */
function comparePart(a: string, b: string): Sign {
  const [x, y] = [a, b].map((part) => (/^\d+$/u.test(part) ? BigInt(part) : undefined));
  if (x !== undefined && y !== undefined) return signOf(x - y);
  if (x !== undefined || y !== undefined) return x !== undefined ? -1 : 1;
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

function compareVersions(a: Version, b: Version): Sign {
  const core = signOf(a.major - b.major) || signOf(a.minor - b.minor) || signOf(a.patch - b.patch);
  if (core !== 0) return core;
  if (a.pre.length === 0 || b.pre.length === 0) return signOf(b.pre.length - a.pre.length);
  for (const [index, part] of a.pre.entries()) {
    const other = b.pre[index];
    const sign = other === undefined ? 1 : comparePart(part, other);
    if (sign !== 0) return sign;
  }
  return signOf(a.pre.length - b.pre.length);
}

const reading = stringScanCost({ of: 0 });

/**
 * Returns the overloads of a CEL function that parses a version. If the function's optional second argument is true,
 * the version is normalized first.
 */
const parsing = (gives: CelType, run: (parsed: Value) => Value): readonly Overload[] => [
  globalOverload({ takes: [string], gives, cost: reading, run: ([text]) => run(parseVersion(text)) }),
  globalOverload({
    takes: [string, bool],
    gives,
    cost: reading,
    run: ([text, isFree]) => run(parseVersion(isFree ? normalized(text) : text)),
  }),
];

const compared = (gives: CelType, run: (sign: Sign) => Value): readonly Overload[] => [
  memberOverload({
    takes: [version, version],
    gives,
    run: ([a, b]) => run(compareVersions(version.contentOf(a), version.contentOf(b))),
  }),
];

const part = (name: 'major' | 'minor' | 'patch'): readonly Overload[] => [
  memberOverload({ takes: [version], gives: types.int, run: ([value]) => version.contentOf(value)[name] }),
];

export const versionFunctions: Functions = new Map([
  ['semver', parsing(version.type, (parsed) => parsed)],
  ['isSemver', parsing(types.bool, (parsed) => version.accepts(parsed))],
  ['isGreaterThan', compared(types.bool, (sign) => sign > 0)],
  ['isLessThan', compared(types.bool, (sign) => sign < 0)],
  ['compareTo', compared(types.int, BigInt)],
  ['major', part('major')],
  ['minor', part('minor')],
  ['patch', part('patch')],
]);
