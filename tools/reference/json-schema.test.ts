/** Tests the published JSON Schemas with an independent validator, against the examples and Flotilla's own parser. */
import { readFileSync, readdirSync } from 'node:fs';
import { Validator } from '@cfworker/json-schema';
import { type Schema, checkDocument } from '@flotilla/base/schema';
import t from 'tap';
import { parse } from 'yaml';
import { clusterConfigSchema } from '../../packages/assembly/local-cluster/dist/config/cluster-config.js';
import { machineConfigSchema } from '../../packages/assembly/machines/dist/config/machine-config.js';
import { registriesSchema } from '../../packages/node/oci/dist/registry/settings.js';

const root = new URL('../../', import.meta.url);
const read = (path: string): string => readFileSync(new URL(path, root), 'utf8');
const accepts = (schemaPath: string, source: string): boolean =>
  new Validator(JSON.parse(read(schemaPath)) as object, '7').validate(parse(source)).valid;

t.test('each config in cluster-configs/ names a JSON Schema that accepts it', async (t) => {
  for (const name of readdirSync(new URL('cluster-configs', root)).filter((one) => one.endsWith('.yaml'))) {
    const source = read(`cluster-configs/${name}`);
    const [, path = ''] = /^# yaml-language-server: \$schema=(.+)/.exec(source) ?? [];
    t.ok(accepts(`cluster-configs/${path}`, source), name);
  }
});

t.test("the JSON Schemas accept the docs' examples of a machine config and a registries.yaml", async (t) => {
  const example = (page: string, pattern: RegExp): string => pattern.exec(read(page))?.[1] ?? '';
  t.ok(
    accepts(
      'docs/reference/machine-config.schema.json',
      example('docs/guides/configure-a-machine.md', /```yaml\n(.+?)```/s),
    ),
  );
  t.ok(accepts('docs/reference/registries.schema.json', example('docs/guides/registries.md', /^(mirrors:.+?)```/ms)));
});

const cases: Record<string, { schema: Schema<unknown>; valid: string[]; invalid: string[] }> = {
  'cluster-config': {
    schema: clusterConfigSchema,
    valid: [
      'store:',
      'kubelets: 3',
      'kubelets: [{ labels: { a: b }, taints: ["a=b:NoSchedule", { key: a, effect: NoExecute }] }]',
      'network: { hosts: { a.test: ingress, b.test: [10.0.0.1] } }',
    ],
    invalid: [
      'name: A',
      'dns: 1.5',
      'runtime: x',
      'kubelets: 201',
      'apiServers: []',
      'kubelets: [{ prot: 1 }]',
      'kubelets: [{ labels: { "-": b } }]',
      'kubelets: [{ taints: [{ key: a }] }]',
    ],
  },
  'machine-config': {
    schema: machineConfigSchema,
    valid: ['kubelet: { kubeReserved: { cpu: 1, memory: 1Gi } }'],
    invalid: ['kubelet: { kubeReserved: { pid: 1 } }', 'kubelet: { evictionHard: { pid.available: x } }'],
  },
  registries: {
    schema: registriesSchema('.'),
    valid: ['mirrors: { a: {} }', 'configs: { a: { tls: {}, auth: { username: b } } }'],
    invalid: ['mirrors: { a: { endpoint: 1 } }', 'configs: { a: { auth: { password: 1 } } }'],
  },
};

for (const [name, { schema, valid, invalid }] of Object.entries(cases)) {
  t.test(`${name}.schema.json agrees with the parser on shorthands and mistakes`, async (t) => {
    const judge = (source: string) => [
      accepts(`docs/reference/${name}.schema.json`, source),
      checkDocument(schema, parse(source)).problems.length === 0,
    ];
    for (const source of ['{}', ...valid]) t.strictSame(judge(source), [true, true], source);
    for (const source of ['[]', 'typo: 1', ...invalid]) t.strictSame(judge(source), [false, false], source);
  });
}
