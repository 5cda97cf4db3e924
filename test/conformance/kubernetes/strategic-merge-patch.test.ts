/**
 * Checks that several thousand random strategic merge patches give the same result as in apimachinery. `SEED` selects
 * other patches.
 */
import { seed } from '@flotilla/base/test/support/test-run';
import { applyStrategicMergePatch, deepEqual, deployments, pods } from '@flotilla/api';
import fc from 'fast-check';
import t, { type Test } from 'tap';
import { type Apimachinery, startApimachinery } from '../../support/apimachinery.ts';
import { skipWithout } from '../../support/programs.ts';
import { fields, keyed, list, objects, patches, scalar, enumShape, type Shape } from './shapes.ts';

type Json = Readonly<Record<string, unknown>>;

const skip = skipWithout('apimachinery');
const count = 1500;

const text = scalar('x', 'y', '');
const map = fields({ one: text, two: text, three: text });
const podSpec = fields({
  containers: keyed('name', ['a', 'b', 'c'], {
    image: text,
    args: list(text),
    env: keyed('name', ['A', 'B'], { value: text }),
    ports: keyed('containerPort', [80, 81], { protocol: scalar('TCP', 'UDP') }),
    resources: fields({ limits: map }),
  }),
  volumes: keyed('name', ['v', 'w'], { emptyDir: fields({ medium: text }), hostPath: fields({ path: text }) }),
  tolerations: list(fields({ key: text, operator: scalar('Exists', 'Equal') })),
  hostAliases: keyed('ip', ['1.1.1.1', '2.2.2.2'], { hostnames: list(text) }),
  nodeSelector: map,
  securityContext: fields({ runAsUser: scalar(0, 1), supplementalGroups: list(scalar(1, 2)) }),
  restartPolicy: scalar('Always', 'Never'),
});
const metadata = fields({
  labels: map,
  finalizers: enumShape('f/a', 'f/b', 'f/c'),
  ownerReferences: keyed('uid', ['1', '2'], { name: text }),
});
const strategy = fields({
  type: scalar('Recreate', 'RollingUpdate'),
  rollingUpdate: fields({ maxSurge: scalar(1, '10%') }),
});

const kinds = [
  { apiVersion: 'v1', kind: 'Pod', model: pods.model, shape: fields({ metadata, spec: podSpec }) },
  {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    model: deployments.model,
    shape: fields({
      metadata,
      spec: fields({ replicas: scalar(0, 3), strategy, template: fields({ metadata, spec: podSpec }) }),
    }),
  },
] as const;
type TestedKind = (typeof kinds)[number];

const refused = 'refused';

/** Normalizes a patch result as decoding it into the kind's type would: removes nulls and leftover directives. */
function decoded(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(decoded);
  if (typeof value !== 'object' || value === null) return value;
  const known = Object.entries(value).filter(([name, inner]) => inner !== null && !name.startsWith('$'));
  return Object.fromEntries(known.map(([name, inner]) => [name, decoded(inner)]));
}

function patchHere({ model }: TestedKind, original: Json, patch: Json): unknown {
  try {
    return applyStrategicMergePatch(model, original, patch);
  } catch {
    return refused;
  }
}

async function patchThere(machinery: Apimachinery, { apiVersion, kind }: TestedKind, original: Json, patch: Json) {
  return machinery.ask('strategicMergePatch', { apiVersion, kind, original, patch }).catch(() => refused);
}

/** Returns the five shortest differences, each as one line of JSON. */
function smallest(differences: readonly unknown[]): readonly string[] {
  const texts = differences.map((difference) => JSON.stringify(difference));
  return texts.toSorted((a, b) => a.length - b.length).slice(0, 5);
}

function sample(shape: Shape, of: typeof objects, from: number): Json[] {
  return fc.sample(of(shape), { seed: from, numRuns: count }) as Json[];
}

t.test('applyStrategicMergePatch gives the same results as apimachinery', { skip }, async (t) => {
  for (const kind of kinds) testKind(t, kind);
});

function testKind(t: Test, kind: (typeof kinds)[number]): void {
  const { apiVersion, shape } = kind;

  t.test(
    `${kind.kind}: applyStrategicMergePatch matches apimachinery for two-way patches like those that clients compute`,
    async (t) => {
      const machinery = startApimachinery(t);
      const originals = sample(shape, objects, seed);
      const edited = sample(shape, objects, seed + 1);
      const wrong = await Promise.all(
        originals.map(async (original, i) => {
          const modified = edited[i] ?? {};
          const patch = await machinery.ask('twoWayMergePatch', { apiVersion, kind: kind.kind, original, modified });
          const right = await patchThere(machinery, kind, original, patch);
          const ours = patchHere(kind, original, patch);
          return deepEqual(decoded(ours), decoded(right)) ? [] : [{ original, patch, ours, right }];
        }),
      );
      t.strictSame(smallest(wrong.flat()), []);
    },
  );

  t.test(
    `${kind.kind}: applyStrategicMergePatch matches apimachinery for random patches with directives, including rejections`,
    async (t) => {
      const machinery = startApimachinery(t);
      const originals = sample(shape, objects, seed);
      const anyPatches = sample(shape, patches, seed + 2);
      const wrong = await Promise.all(
        originals.map(async (original, i) => {
          const patch = anyPatches[i] ?? {};
          const right = await patchThere(machinery, kind, original, patch);
          const ours = patchHere(kind, original, patch);
          return deepEqual(decoded(ours), decoded(right)) ? [] : [{ original, patch, ours, right }];
        }),
      );
      t.strictSame(smallest(wrong.flat()), []);
    },
  );
}
