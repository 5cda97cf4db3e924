/**
 * Tests a cluster with 1,000 CRDs in 50 API groups, the scale that Crossplane providers install. Each CRD has about 100
 * documented fields and is about 25 KB.
 */
import { sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type RestClient, startCluster } from '../support/cluster.ts';

const count = sized({ small: 100, full: 1000 });
const groupCount = 50;
const writers = 8;
const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';

/** Returns true for every ninth CRD. The test creates custom resources only for those CRDs. */
const isSampled = (index: number): boolean => index % 9 === 0;
const groupOf = (index: number): string => `group${index % groupCount}.example.com`;
const pathOf = (index: number): string => `/apis/${groupOf(index)}/v1/namespaces/default/thing${index}s`;

/**
 * Builds the schema of the CRD with the given index. Every schema is different, so the API server cannot share work
 * between CRDs.
 */
function schemaOf(index: number): object {
  const description =
    `A setting of the thing ${index}, described at the length that is usual for generated fields. `.repeat(2);
  const section = {
    type: 'object',
    description,
    properties: {
      name: { type: 'string', description, maxLength: 63, pattern: '^[a-z][-a-z0-9]*$' },
      policy: { type: 'string', description, enum: ['Always', 'Never'], default: 'Always' },
      labels: { type: 'object', description, additionalProperties: { type: 'string' } },
      ports: { type: 'array', description, items: { type: 'integer' }, 'x-kubernetes-list-type': 'set' },
    },
  };
  const sections = Object.fromEntries(Array.from({ length: 20 }, (_, i) => [`section${i}`, section]));
  const spec = {
    type: 'object',
    properties: { ...sections, size: { type: 'integer', default: index } },
    'x-kubernetes-validations': [{ rule: `self.size <= ${index}` }],
  };
  return { type: 'object', properties: { spec, status: section } };
}

function definitionOf(index: number): object {
  const [group, plural] = [groupOf(index), `thing${index}s`];
  const schema = { openAPIV3Schema: schemaOf(index) };
  const versions = [{ name: 'v1', served: true, storage: true, schema, subresources: { status: {} } }];
  return {
    metadata: { name: `${plural}.${group}` },
    spec: { group, scope: 'Namespaced', names: { plural, kind: `Thing${index}` }, versions },
  };
}

function thingOf(index: number, spec: object): object {
  return { apiVersion: `${groupOf(index)}/v1`, kind: `Thing${index}`, metadata: { generateName: 'a' }, spec };
}

/**
 * Runs the check for every CRD, with several checks in parallel.
 * @returns the indexes of the CRDs for which the check fails
 */
async function failing(check: (index: number) => Promise<boolean>): Promise<readonly number[]> {
  const failed: number[] = [];
  const work = async (first: number): Promise<void> => {
    for (let index = first; index < count; index += writers) if (!(await check(index))) failed.push(index);
  };
  await Promise.all(Array.from({ length: writers }, (_, first) => work(first)));
  return failed;
}

async function untilEstablished(client: RestClient): Promise<void> {
  const established = new Set<string>();
  const stream = client.watch(`${definitions}?watch=true`);
  while (established.size < count) {
    const { metadata, status } = (await stream.next()).object;
    const conditions = (status?.conditions ?? []) as readonly { readonly type: string; readonly status: string }[];
    if (conditions.some((one) => one.type === 'Established' && one.status === 'True')) established.add(metadata.name);
  }
  stream.stop();
}

t.test(
  `${count} large CRDs are all served, and an API server that starts after their creation enforces their schemas`,
  async (t) => {
    const cluster = await startCluster();
    t.teardown(() => cluster.stop());
    const client = cluster.client();
    t.ok(JSON.stringify(definitionOf(0)).length > 25_000);
    const refused = await failing(
      async (index) => (await client.create(definitions, definitionOf(index))).code === 201,
    );
    if (!t.same(refused, [])) return;
    await untilEstablished(client);

    const later = cluster.client(undefined, await cluster.another());
    await until(async () => (await later.get(pathOf(0))).code !== 503);
    const keepsItsRules = async (index: number): Promise<boolean> => {
      if (!isSampled(index)) return true;
      const defaulted = await later.create(pathOf(index), thingOf(index, {}));
      const tooLarge = await later.create(pathOf(index), thingOf(index, { size: index + 1 }));
      return defaulted.text.includes(`"spec":{"size":${index}}`) && tooLarge.code === 422;
    };
    t.same(await failing(keepsItsRules), []);
    t.same(
      await failing(
        async (index) => (await client.get(pathOf(index))).json.items.length === (isSampled(index) ? 1 : 0),
      ),
      [],
    );

    const accept = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';
    const discovery = await client.send('/apis', { headers: { accept } });
    t.equal(new Set(discovery.text.match(/"thing\d+s"/gu)).size, count);
    const openApi = await client.get(`/openapi/v3/apis/${groupOf(0)}/v1`);
    t.equal(new Set(openApi.text.match(/"Thing\d+"/gu)).size, count / groupCount);
  },
);
