/** Evaluates the CEL selectors of DeviceClasses and ResourceClaims on a device. */
import { type Value, type ValueMap, compileExpression, createMap, hasKind, isProgram } from '@flotilla/cel';
import { deviceScope } from '../expressions/device.ts';
import { toCelQuantity } from '../expressions/library/quantities.ts';
import { parseVersion } from '../expressions/library/versions.ts';
import type { resourceV1 as v1 } from '../object.ts';
import { parseQuantity } from '../units/quantity.ts';

export interface SelectorResult {
  /** Whether the device matches, or the error message if the expression failed. */
  readonly matches: boolean | string;
  /** The cost of the evaluation, in Kubernetes' cost units. */
  readonly cost: number;
}

const emptyMap = createMap([]);

/**
 * Groups a device's attributes or capacities by domain. A name without a domain belongs to the driver, and looking up an
 * unknown domain gives an empty map.
 */
function byDomain<T>(driver: string, entries: Readonly<Record<string, T>>, read: (entry: T) => Value): ValueMap {
  const domains = new Map<string, [string, Value][]>();
  for (const [name, entry] of Object.entries(entries)) {
    const slash = name.indexOf('/');
    const domain = slash === -1 ? driver : name.slice(0, slash);
    domains.set(domain, [...(domains.get(domain) ?? []), [name.slice(slash + 1), read(entry)]]);
  }
  return { ...createMap([...domains].map(([domain, pairs]) => [domain, createMap(pairs)])), fallback: emptyMap };
}

function attributeValue({ int, bool, string, version }: v1.DeviceAttribute): Value {
  if (int !== undefined) return BigInt(int);
  return version === undefined ? (bool ?? string ?? null) : parseVersion(version);
}

function deviceValue(driver: string, { attributes = {}, capacity = {}, allowMultipleAllocations }: v1.Device): Value {
  return createMap([
    ['driver', driver],
    ['attributes', byDomain(driver, attributes, attributeValue)],
    ['capacity', byDomain(driver, capacity, ({ value }) => toCelQuantity(parseQuantity(value)))],
    ['allowMultipleAllocations', allowMultipleAllocations === true],
  ]);
}

export function compileDeviceSelector(expression: string): (driver: string, device: v1.Device) => SelectorResult {
  const program = compileExpression(expression, deviceScope);
  if (!isProgram(program)) return () => ({ matches: `CEL compile error: ${program.problem}`, cost: 0 });
  return (driver, device) => {
    const variable = deviceValue(driver, device);
    const { value, cost } = program.evaluate(() => variable);
    if (typeof value === 'boolean') return { matches: value, cost };
    return {
      matches: `CEL runtime error: ${hasKind(value, 'failure') ? value.message : 'the result is not a bool'}`,
      cost,
    };
  };
}
