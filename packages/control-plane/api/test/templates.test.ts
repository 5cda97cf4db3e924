/**
 * Create requests with the same body share cached work. These tests check that the sharing does not change the result.
 */
import { createManualClock, seededRandomness } from '@flotilla/base';
import t from 'tap';
import { type KubeObject, type WriteRequest, deepEqual, objectWrite, pods } from '@flotilla/api';

const clock = createManualClock();
const randomness = seededRandomness(1);
const body = JSON.stringify({
  metadata: { generateName: 'web-' },
  spec: { containers: [{ name: 'main', image: 'web' }], typo: true },
});

function create(changes: Partial<WriteRequest> = {}): { object: KubeObject; warnings: string[] } {
  const warnings: string[] = [];
  const request: WriteRequest = {
    operation: 'create',
    target: { kind: pods, namespace: 'default', name: '' },
    subresource: '',
    body,
    contentType: '',
    fieldManager: 'first',
    force: false,
    fieldValidation: 'Warn',
    warn: (text) => warnings.push(text),
    ...changes,
  };
  const rules = objectWrite(request, { clock, randomness });
  return { object: rules.settle(undefined, rules.propose(undefined)).object, warnings };
}

t.test(
  'pods created from identical requests share their managedFields field set in memory, but have distinct names and UIDs',
  async (t) => {
    const [a, b] = [create(), create()];
    const [one, other] = [a, b].map(({ object }) => object.metadata.managedFields?.[0]?.fieldsV1);
    t.ok(one !== undefined && one === other);
    t.not(a.object.metadata.name, b.object.metadata.name);
    t.not(a.object.metadata.uid, b.object.metadata.uid);
    t.strictSame([a.warnings, b.warnings], [['unknown field "spec.typo"'], ['unknown field "spec.typo"']]);
  },
);

t.test(
  'the cache for repeated create requests returns no stale result when the field manager, namespace, fieldValidation or current time changes',
  async (t) => {
    const after = (changes: Partial<WriteRequest>) => create() && create(changes).object.metadata;
    t.match(after({ fieldManager: 'second' }).managedFields, [{ manager: 'second' }]);
    t.equal(after({ target: { kind: pods, namespace: 'other', name: '' } }).namespace, 'other');
    t.throws(() => after({ fieldValidation: 'Strict' }), /unknown field "spec.typo"/);
    create();
    await clock.advance(1000);
    const { managedFields, creationTimestamp } = create().object.metadata;
    t.match(managedFields, [{ time: creationTimestamp }]);
  },
);

t.test('deepEqual treats a key such as constructor like any other key, and an undefined field as absent', async (t) => {
  t.notOk(deepEqual({}, { constructor: 'a' }));
  t.notOk(deepEqual({ constructor: 'a' }, {}));
  t.ok(deepEqual({ a: undefined }, { b: undefined }));
});
