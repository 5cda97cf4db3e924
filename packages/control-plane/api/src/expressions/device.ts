/** The CEL variable `device` of device selectors. */
import { type CelType, type DeclaredSize, type Scope, types } from '@flotilla/cel';
import { scopeWith } from './environment.ts';
import { quantityType } from './library/quantities.ts';

/** Domain → name → value. */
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
/** The values of a map may be selected like fields too. */
const mapSize = (keys: DeclaredSize, items: DeclaredSize): DeclaredSize => ({
  max: 32,
  keys,
  items,
  fields: { get: () => items },
});
const byDomainSize = mapSize(driverSize, mapSize({ max: 32 }, { max: 64 }));

/** The limits that the validation of a ResourceSlice sets. */
export const deviceSize: DeclaredSize = {
  max: 0,
  fields: new Map([
    ['driver', driverSize],
    ['attributes', byDomainSize],
    ['capacity', byDomainSize],
  ]),
};
