/** Computes how much of a device's capacity a request consumes, following the device's request policies. */
import { type Quantity, parseQuantity, type resourceV1 as v1 } from '@flotilla/api';
import { nanosOf } from './pool.ts';

export type Consumption = ReadonlyMap<string, Quantity>;

const nothing: Consumption = new Map();

/** Rounds a requested amount up to the next one that the policy allows. Returns undefined if it allows none as large. */
function roundedUp(wanted: Quantity, { validRange, validValues = [] }: v1.CapacityRequestPolicy): Quantity | undefined {
  if (validValues.length > 0) return validValues.map(parseQuantity).find(({ nanos }) => nanos >= wanted.nanos);
  if (!validRange) return wanted;
  const min = parseQuantity(validRange.min ?? '0');
  let rounded = wanted.nanos < min.nanos ? min : wanted;
  const step = parseQuantity(validRange.step ?? '0');
  if (step.nanos > 0n && wanted.nanos >= min.nanos) {
    const steps = (wanted.nanos - min.nanos + step.nanos - 1n) / step.nanos;
    rounded = { nanos: min.nanos + steps * step.nanos, notation: step.notation };
  }
  return validRange.max !== undefined && rounded.nanos > nanosOf(validRange.max) ? undefined : rounded;
}

/** Returns the name of a requested capacity that the device does not have, if there is one. */
export const unknownCapacity = (
  requirements: v1.CapacityRequirements | undefined,
  { capacity = {} }: v1.Device,
): string | undefined => Object.keys(requirements?.requests ?? {}).find((name) => !Object.hasOwn(capacity, name));

/**
 * Returns the amount of each capacity that the request takes from the device. A capacity that the request does not name
 * is taken with its default amount, or else entirely. Returns undefined if even the unused device is too small.
 */
export function consumptionOf(
  requirements: v1.CapacityRequirements | undefined,
  device: v1.Device,
): Consumption | undefined {
  const { capacity = {}, allowMultipleAllocations } = device;
  const requests = requirements?.requests;
  if (!requests && allowMultipleAllocations !== true) return nothing;
  if (unknownCapacity(requirements, device) !== undefined) return undefined;
  const consumption = new Map<string, Quantity>();
  for (const [name, { value, requestPolicy = {} }] of Object.entries(capacity)) {
    const wanted = requests && Object.hasOwn(requests, name) ? requests[name] : undefined;
    const amount =
      wanted === undefined
        ? parseQuantity(requestPolicy.default ?? value)
        : roundedUp(parseQuantity(wanted), requestPolicy);
    if (!amount || amount.nanos < 0n || amount.nanos > nanosOf(value)) return undefined;
    consumption.set(name, amount);
  }
  return consumption;
}

/** Returns the name of a capacity of which too little is left for `consumption`, if there is one. */
export function exhaustedCapacity(
  { capacity = {} }: v1.Device,
  consumption: Consumption,
  consumed: (name: string) => bigint,
): string | undefined {
  for (const [name, { nanos }] of consumption) {
    if (consumed(name) + nanos > nanosOf(capacity[name]?.value ?? '0')) return name;
  }
  return undefined;
}
