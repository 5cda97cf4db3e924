/** Declares the CEL variable `device` for the device selectors of dynamic resource allocation (DRA). */
import { type CelType, type DeclaredSize, type Scope, types } from '@flotilla/cel';
import { scopeWith } from './environment.ts';
import { quantityType } from './library/quantities.ts';

/** Returns the CEL type of a two-level map, keyed first by domain and then by name. */
const byDomain = (value: CelType): CelType => types.map(types.string, types.map(types.string, value));

const device = types.object(
  'kubernetes.DRADevice',
  new Map([
    ['driver', types.string],
    ['attributes', byDomain(types.dyn)],
    ['capacity', byDomain(quantityType)],
    ['allowMultipleAllocations', types.bool],
  ]),
);

export const deviceScope: Scope = { ...scopeWith(new Map([['device', device]])), hasBindings: true };

const driverSize = { max: 63 };
/**
 * Returns the size bounds of a map, for cost estimation. The values' bounds are also given under `fields`, because CEL
 * can read a map's value as `map.key`.
 */
const mapSize = (keys: DeclaredSize, items: DeclaredSize): DeclaredSize => ({
  max: 32,
  keys,
  items,
  fields: { get: () => items },
});
const byDomainSize = mapSize(driverSize, mapSize({ max: 32 }, { max: 64 }));

/** The size bounds of `device` for cost estimation. They are the limits that ResourceSlice validation enforces. */
export const deviceSize: DeclaredSize = {
  max: 0,
  fields: new Map([
    ['driver', driverSize],
    ['attributes', byDomainSize],
    ['capacity', byDomainSize],
  ]),
};
