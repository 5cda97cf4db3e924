/** Tests sharingParts, the informer transform that lets cached objects share their identical parts. */
import type { KubeObject } from '@flotilla/api';
import { sharingParts } from '@flotilla/api-client';
import fc from 'fast-check';
import t from 'tap';

type WithSpec = KubeObject & { readonly spec: Record<string, unknown> };

function objectOf(spec: string, owner = 'a'): WithSpec {
  const metadata = JSON.stringify({ name: 'x', ownerReferences: [{ uid: owner, controller: true }] });
  return JSON.parse(`{"metadata":${metadata},"spec":${spec}}`) as WithSpec;
}

t.test(
  'sharingParts saves memory by reusing identical fields among objects with the same owner, even if objects of other owners arrive in between',
  (t) => {
    const share = sharingParts<WithSpec>();
    const first = share(objectOf('{"containers":[{"image":"web"}]}'));
    share(objectOf('{"containers":[{"image":"db"}]}', 'b'));
    const second = share(objectOf('{"nodeName":"n1","containers":[{"image":"web"}]}'));
    t.equal(second.spec['containers'], first.spec['containers']);
    t.equal(second.metadata.ownerReferences, first.metadata.ownerReferences);
    t.end();
  },
);

t.test('sharingParts never changes the JSON of an object', (t) => {
  const { json } = fc.letrec<{ json: string }>((tie) => ({
    json: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom('1', 'null', '"a"', '{}', '[]'),
      fc.array(tie('json'), { maxLength: 2 }).map((items) => `[${items.join()}]`),
      fc
        .array(fc.tuple(fc.constantFrom('a', 'b', '0', 'length', '__proto__'), tie('json')), { maxLength: 2 })
        .map((entries) => `{${entries.map(([key, value]) => `"${key}":${value}`).join()}}`),
    ),
  }));
  const isKept = (specs: readonly string[]): boolean => {
    const share = sharingParts<WithSpec>();
    const shared = specs.map((spec) => share(objectOf(spec)));
    return JSON.stringify(shared) === JSON.stringify(specs.map((spec) => objectOf(spec)));
  };
  fc.assert(fc.property(fc.array(json, { minLength: 8 }), isKept), { numRuns: 300 });
  t.ok(isKept(['{"a":1,"b":2}', '{"b":2,"a":1}', '{"a":{}}', '{"__proto__":{}}']));
  const share = sharingParts<WithSpec>();
  const deep = '['.repeat(50_000) + ']'.repeat(50_000);
  t.doesNotThrow(() => [deep, deep].map((spec) => share(objectOf(spec))));
  t.end();
});
