/**
 * Checks a scheduler's placement of a case against the rules of the API. It shares no code with the scheduler, and the
 * real kube-scheduler's placements must pass it too.
 */
import type { Pod, resourceV1 as v1 } from '@flotilla/api';
import { type Case, driverOf, selectors, taint } from './cases.ts';

type Result = v1.DeviceRequestAllocationResult;

export interface Outcome {
  readonly pods: readonly Pod[];
  readonly claims: readonly v1.ResourceClaim[];
}

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
const resultsOf = ({ status }: v1.ResourceClaim): readonly Result[] => status?.allocation?.devices?.results ?? [];

/** Returns all devices of a case, with what their slices say about them. */
const devicesOf = ({ slices }: Case) =>
  slices.flatMap((slice) =>
    (slice.devices ?? []).map((spec) => ({ id: `${slice.pool.name}/${spec.name}`, slice, spec })),
  );
type Device = ReturnType<typeof devicesOf>[number];
const idOf = ({ pool, device }: Result): string => `${pool}/${device}`;

/** Returns the memory that a request takes of a device, or Infinity if the device can't grant it. */
function memoryFor({ capacity }: v1.ExactDeviceRequest, { spec }: Device): number {
  const { value, requestPolicy: policy } = spec.capacity?.['memory'] ?? {};
  const wanted = Number(capacity?.requests?.['memory'] ?? policy?.default ?? value);
  const steps =
    policy?.validRange &&
    Array.from({ length: 20 }, (_, i) => Number(policy.validRange?.min) + i * Number(policy.validRange?.step));
  const granted =
    (policy?.validValues?.map(Number) ?? steps ?? [wanted]).find((amount) => amount >= wanted) ?? Infinity;
  return granted <= Number(value) ? granted : Infinity;
}

function* requestProblems(
  one: Case,
  request: v1.ExactDeviceRequest,
  results: readonly Result[],
  reachable: readonly Device[],
): Generator<string> {
  const expressions = request.selectors?.map(({ cel }) => cel?.expression.replace(driverOf(one), 'DRIVER')) ?? [];
  const suitable = reachable.filter(
    (device) =>
      selectors.every(({ expression, holds }) => !expressions.includes(expression) || holds(device.spec)) &&
      memoryFor(request, device) < Infinity,
  );
  const count = request.allocationMode === 'All' ? Math.max(1, suitable.length) : request.count;
  if (new Set(results.map(idOf)).size !== count || results.length !== count)
    yield `${results.length} devices instead of ${count}`;
  for (const result of results) {
    const device = suitable.find(({ id }) => id === idOf(result));
    if (!device) {
      yield `${idOf(result)} is unsuitable or out of reach`;
      continue;
    }
    const isTainted =
      device.spec.name === one.ruledOut || device.spec.taints?.some(({ effect }) => effect === taint.effect);
    if (isTainted && !request.tolerations) yield `${device.id} is tainted`;
    const consumed = device.spec.allowMultipleAllocations ? String(memoryFor(request, device)) : undefined;
    if (result.consumedCapacity?.['memory'] !== consumed) yield `${device.id} has the wrong consumed capacity`;
  }
}

function* claimProblems(one: Case, claim: v1.ResourceClaim, pod: Pod): Generator<string> {
  const node = one.nodes.find(({ name }) => name === pod.spec.nodeName);
  const isComplete = ({ pool }: v1.ResourceSliceSpec): boolean =>
    one.slices.filter((other) => other.pool.name === pool.name).length === pool.resourceSliceCount;
  const reachable = devicesOf(one).filter(
    ({ slice }) => isComplete(slice) && (slice.nodeName ? slice.nodeName === node?.name : node?.rack === 'a'),
  );
  const results = resultsOf(claim);
  if (!claim.status?.reservedFor?.some(({ uid }) => uid === pod.metadata.uid)) yield 'it is not reserved for its pod';
  const resultsFor = (name: string): readonly Result[] =>
    results.filter(({ request }) => request.split('/')[0] === name);
  for (const { name, exactly, firstAvailable } of claim.spec.devices.requests) {
    const [chosen, ...others] = new Set(resultsFor(name).map(({ request }) => request));
    const request = exactly ?? firstAvailable?.find((sub) => `${name}/${sub.name}` === chosen);
    if (!request || others.length > 0) yield `${name} has no single subrequest`;
    else yield* requestProblems(one, request, resultsFor(name), reachable);
  }
  for (const { requests, matchAttribute, distinctAttribute } of claim.spec.devices.constraints ?? []) {
    const attribute = (matchAttribute ?? distinctAttribute ?? '').split('/')[1] ?? '';
    const values = (requests?.flatMap(resultsFor) ?? results).map(
      (result) => reachable.find(({ id }) => id === idOf(result))?.spec.attributes?.[attribute],
    );
    const distinct = new Set(values.map((value) => JSON.stringify(value))).size;
    if (values.includes(undefined) || distinct !== (matchAttribute ? 1 : values.length))
      yield `the constraint on ${attribute} is broken`;
  }
}

function* overuse(one: Case, results: readonly Result[]): Generator<string> {
  const usesOf = ({ id }: Device): readonly Result[] => results.filter((result) => idOf(result) === id);
  for (const device of devicesOf(one)) {
    const { allowMultipleAllocations, capacity } = device.spec;
    const consumed = sum(usesOf(device).map(({ consumedCapacity }) => Number(consumedCapacity?.['memory'])));
    if (allowMultipleAllocations ? consumed > Number(capacity?.['memory']?.value) : usesOf(device).length > 1)
      yield `${device.id} is overused`;
  }
  for (const { pool, sharedCounters: [set] = [] } of one.slices) {
    const used = devicesOf(one).filter((device) => device.slice.pool.name === pool.name && usesOf(device).length > 0);
    const cores = sum(used.map(({ spec }) => Number(spec.consumesCounters?.[0]?.counters?.['cores']?.value)));
    if (set && cores > Number(set.counters?.['cores']?.value)) yield `the counters of ${pool.name} are overdrawn`;
  }
}

/** Returns everything that is wrong with an outcome. */
export function findProblems(one: Case, { pods, claims }: Outcome): readonly string[] {
  const bound = pods.filter(({ spec }) => spec.nodeName);
  const problems = [...overuse(one, claims.flatMap(resultsOf))];
  const nodes = bound.map(({ spec }) => one.nodes.find(({ name }) => name === spec.nodeName));
  for (const node of new Set(nodes)) {
    if (!node || nodes.filter((other) => other === node).length * one.cpu > node.cpu)
      problems.push(`${node?.name} is overfull or foreign`);
  }
  if (bound.length > 0 && bound.length < (one.gang?.minCount ?? 1)) problems.push('the gang is partly bound');
  const racks = new Set(nodes.map((node) => node?.rack));
  if (one.gang?.isInOneRack && (racks.size > 1 || racks.has(undefined))) problems.push('the gang is not in one rack');
  for (const pod of one.claim || one.extended ? bound : []) {
    const name = pod.status?.extendedResourceClaimStatus?.resourceClaimName ?? pod.metadata.name;
    const claim = claims.find(({ metadata }) => metadata.name === name);
    if (!claim || (one.extended && resultsOf(claim).length !== one.extended))
      problems.push(`${pod.metadata.name} lacks its devices`);
    else for (const problem of claimProblems(one, claim, pod)) problems.push(`${name}: ${problem}`);
  }
  return problems;
}
