/** Tests the type-checking warnings that the controller writes to the status of a ValidatingAdmissionPolicy. */
import {
  type CustomResourceDefinition,
  type ValidatingAdmissionPolicy,
  customResourceDefinitions,
  validatingAdmissionPolicies,
} from '@flotilla/api';
import t from 'tap';
import { clusterWith } from './support/cluster.ts';
import { matching, buildPolicy } from './support/policies.ts';

const { client, clock } = await clusterWith(t, ['validatingadmissionpolicy-status-controller']);
const policies = client.resource(validatingAdmissionPolicies);
const spec = {
  type: 'object',
  properties: { size: { type: 'integer' }, free: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
};
const schema = { openAPIV3Schema: { type: 'object', properties: { spec } } };
const definition: CustomResourceDefinition = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'gadgets.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { plural: 'gadgets', kind: 'Gadget' },
    versions: [{ name: 'v1', served: true, storage: true, schema }],
  },
};
const created = await client.resource(customResourceDefinitions).create(definition);
const conditions = [{ type: 'Established', status: 'True' }];
await client
  .resource(customResourceDefinitions)
  .updateStatus({ ...created, status: { storedVersions: ['v1'], acceptedNames: created.spec.names, conditions } });

async function statusOf(policy: ValidatingAdmissionPolicy): Promise<ValidatingAdmissionPolicy['status']> {
  await policies.create(policy);
  await clock.advance(100);
  const { status } = await policies.get(policy.metadata);
  await policies.delete(policy.metadata);
  return status;
}

t.test(
  'a ValidatingAdmissionPolicy type-check warning names the field, each failing kind, and the position in the expression',
  async (t) => {
    const validation = { expression: 'object.replicas > 1', messageExpression: "'it has ' + object.spec.replicas" };
    const status = await statusOf(buildPolicy(validation, matching('apps/v1/replicasets', 'apps/v1/deployments')));
    const problem = "ERROR: <input>:1:7: undefined field 'replicas'\n | object.replicas > 1\n | ......^\n";
    t.equal(status?.observedGeneration, 1);
    const [first, second] = status?.typeChecking?.expressionWarnings ?? [];
    t.same(first, {
      fieldRef: 'spec.validations[0].expression',
      warning: `apps/v1, Kind=Deployment: ${problem}\napps/v1, Kind=ReplicaSet: ${problem}`,
    });
    t.match(second, {
      fieldRef: 'spec.validations[0].messageExpression',
      warning: "found no matching overload for '_+_' applied to '(string, int)'",
    });
  },
);

const gadgets = matching('example.com/v1/gadgets');
const withParams = { paramKind: { apiVersion: 'v1', kind: 'ConfigMap' } };
const cases: readonly (readonly [string, ValidatingAdmissionPolicy['spec'], string | undefined])[] = [
  ["object.spec.replicas > 1 && object.metadata.namespace != 'a' && object.kind != ''", {}, undefined],
  ["object.spec.template.spec.containers.all(c, quantity(c.resources.limits['cpu']).isInteger())", {}, undefined],
  ["oldObject.spec.replicas > '1'", {}, "'_>_' applied to '(int, string)'"],
  ["object.spec.template.spec.containers.all(c, c.imag == '')", {}, "undefined field 'imag'"],
  ["object.constructor == ''", {}, "undefined field 'constructor'"],
  ["params.data['a'] == 'b'", withParams, undefined],
  ["params.date['a'] == 'b'", withParams, "undefined field 'date'"],
  ['params.any == 1', { paramKind: { apiVersion: 'example.org/v1', kind: 'Unknown' } }, undefined],
  ["variables.count == '1'", { variables: [{ name: 'count', expression: 'object.spec.replicas' }] }, '(int, string)'],
  ['object.any == 1', matching('apps/v1/*', 'apps/*/deployments', 'apps/v1/deployments/scale'), undefined],
  ['object.any == 1', matching('/v1/pods'), '/v1, Kind=Pod: '],
  ['object.spec.size > 1 && object.spec.free.any == 1 && has(object.metadata.labels)', gadgets, undefined],
  ['object.spec.weight > 1', gadgets, "example.com/v1, Kind=Gadget: ERROR: <input>:1:12: undefined field 'weight'"],
];
for (const [expression, more, wanted] of cases) {
  t.test(
    `type checking the policy expression ${expression} produces ${wanted === undefined ? 'no' : 'a'} warning`,
    async (t) => {
      const { typeChecking } = (await statusOf(buildPolicy({ expression }, more))) ?? {};
      if (wanted === undefined) t.strictSame(typeChecking, {});
      else t.match(typeChecking, { expressionWarnings: [{ warning: wanted }] });
    },
  );
}
