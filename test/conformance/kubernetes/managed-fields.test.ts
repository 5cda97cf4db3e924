/**
 * Compares server-side apply with Kubernetes' apimachinery library, on random sequences of updates and applies. Each
 * step must produce the same object with the same field managers, or be rejected with the same conflicts. `SEED`
 * selects other sequences, and `HISTORIES` sets their number.
 */
import {
  type KubeObject,
  type Model,
  type Pod,
  applyConfiguration,
  configMaps,
  decode,
  deepEqual,
  deployments,
  managersOfWrite,
  pods,
  services,
  timestamp,
  trackUpdate,
} from '@flotilla/api';
import { errorMessageOf, seededRandomness } from '@flotilla/base';
import { seed as firstSeed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { type Apimachinery, startApimachinery } from '../../support/apimachinery.ts';
import { skipWithout } from '../../support/programs.ts';
import { randomObjects } from './random-objects.ts';

const skip = skipWithout('apimachinery');
const histories = Number(process.env['HISTORIES'] ?? 100);
const stepsPerHistory = 8;
const kinds = [configMaps, services, deployments, pods];

type TestedKind = (typeof kinds)[number];

interface Step {
  readonly way: 'apply' | 'update';
  readonly manager: string;
  readonly force: boolean;
  readonly live: KubeObject | undefined;
  readonly object: KubeObject;
}

/**
 * The result of one step: the new object, or the rejection message. Timestamps are removed, because the two
 * implementations run at different moments.
 */
interface Outcome {
  readonly object?: unknown;
  readonly refusal?: string;
}

/**
 * Returns the part of an object on which both implementations must agree. It omits timestamps and the status. It also
 * omits empty objects and unset quantities of 0, which Go serializes and Flotilla does not.
 */
function comparable(kind: TestedKind, object: unknown): unknown {
  const { object: decoded } = decode(kind.model as Model<Pod>, object);
  const { metadata, status: _, ...rest } = decoded;
  const { managedFields = [], ...others } = metadata;
  const managers = managedFields.map(({ time: _time, ...entry }) => JSON.stringify(entry)).toSorted();
  return { managers, object: withoutEmpty({ ...rest, metadata: others }) };
}

function withoutEmpty(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutEmpty);
  if (typeof value !== 'object' || value === null) return value;
  const kept = Object.entries(value)
    .map(([key, inner]) => [key, withoutEmpty(inner)] as const)
    .filter(([key, inner]) => !isEmpty(inner) && !(key === 'divisor' && inner === '0'));
  return Object.fromEntries(kept);
}

function isEmpty(value: unknown): boolean {
  return value === undefined || (typeof value === 'object' && value !== null && Object.keys(value).length === 0);
}

function ours(kind: TestedKind, { way, manager, force, live, object }: Step): Outcome {
  const operation = way === 'apply' ? 'Apply' : 'Update';
  const writer = {
    name: manager,
    operation,
    apiVersion: kind.apiVersion,
    subresource: '',
    time: timestamp(Date.now()),
  } as const;
  const write = { kind, live, writer, resetFields: [['status']] };
  try {
    const written =
      way === 'apply'
        ? applyConfiguration(write, { fields: object, force })
        : trackUpdate(write, decode(kind.model as Model<Pod>, object).object, managersOfWrite(live, object));
    return { object: comparable(kind, written) };
  } catch (error) {
    return { refusal: withoutTime(errorMessageOf(error)) };
  }
}

function withoutManagers(object: KubeObject): KubeObject {
  const { managedFields: _, annotations: _annotations, ...metadata } = object.metadata;
  return { ...object, metadata };
}

function withoutTime(text: string): string {
  return text.replaceAll(/ at \S+Z/gu, '');
}

async function theirs(
  machinery: Apimachinery,
  kind: TestedKind,
  step: Step,
): Promise<Outcome & { readonly next?: KubeObject }> {
  const { way, manager, force, live, object } = step;
  try {
    const next = await machinery.ask(way, { live, object, manager, force, resetFields: [['status']] });
    return { object: comparable(kind, next), next: decode(kind.model as Model<Pod>, next).object };
  } catch (error) {
    return { refusal: withoutTime(errorMessageOf(error)) };
  }
}

for (const kind of kinds) {
  t.test(
    `server-side apply gives ${kind.plural} the same managedFields as apimachinery after the same sequence of writes`,
    { skip },
    async (t) => {
      const machinery = startApimachinery(t);
      const wrong: unknown[] = [];
      let refusals = 0;
      for (let seed = firstSeed; seed < firstSeed + histories && wrong.length < 3; seed++) {
        const random = seededRandomness(seed);
        const objects = randomObjects(random, 0.15);
        /**
         * Returns a random object to write. Some objects carry the last-applied annotation of client-side apply. The
         * annotation contains either the live object or an unrelated one.
         */
        const sent = (live: KubeObject | undefined): KubeObject => {
          const object = objects.object(kind);
          if (random.next() > 0.3) return object;
          const applied = live && random.next() < 0.5 ? withoutManagers(live) : objects.object(kind);
          const annotations = { 'kubectl.kubernetes.io/last-applied-configuration': JSON.stringify(applied) };
          return { ...object, metadata: { ...object.metadata, annotations } };
        };
        let live: KubeObject | undefined;
        for (let number = 0; number < stepsPerHistory; number++) {
          const way = random.next() < 0.6 ? 'apply' : 'update';
          const manager = ['a', 'b', 'kubectl'][Math.floor(random.next() * 3)] ?? 'a';
          const step: Step = { way, manager, force: random.next() < 0.5, live, object: sent(live) };
          const [own, right] = [ours(kind, step), await theirs(machinery, kind, step)];
          const { next, ...outcome } = right;
          if (outcome.refusal !== undefined) refusals++;
          if (!deepEqual(own, outcome)) {
            wrong.push({ seed, number, step, own, right: outcome });
            break;
          }
          live = next ?? live;
        }
      }
      t.strictSame(wrong, []);
      t.ok(refusals > 0, 'conflicts were met');
    },
  );
}
