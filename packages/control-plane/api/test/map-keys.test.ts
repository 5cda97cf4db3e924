/**
 * Tests that client-supplied keys which every JavaScript object inherits, such as `constructor` and `toString`, are
 * treated like any other key.
 */
import {
  type KubeObject,
  builtinKinds,
  decodeObject,
  fieldErrorText,
  matchesLabels,
  parseLabelSelector,
  compileRequirement,
} from '@flotilla/api';
import t from 'tap';

const amounts = { constructor: '1', toString: '2' };
const container = { name: 'c', image: 'none', resources: { requests: amounts } };
const objects = {
  Pod: { spec: { containers: [container], resources: { limits: { cpu: '1' }, requests: amounts } } },
  LimitRange: { spec: { limits: [{ type: 'Container', max: { cpu: '1' }, min: amounts }] } },
  ResourceQuota: { spec: { hard: { ...amounts, pods: '1' }, scopes: ['toString'] } },
};

for (const [name, content] of Object.entries(objects)) {
  t.test(`validation of a ${name} rejects a resource named constructor like any other invalid name`, (t) => {
    const kind = builtinKinds.byType({ apiVersion: 'v1', kind: name });
    if (!kind) throw new Error(`${name} is not served`);
    const { object } = decodeObject<KubeObject>(kind, { metadata: { name: 'x', namespace: 'default' }, ...content });
    const errors = kind.resource.validate(kind.resource.defaults(object)).map(fieldErrorText);
    t.match(errors.join(), /constructor/u, 'told as a name that is not valid');
    for (const { cell } of kind.columns) t.notMatch(String(cell(object, { nowMs: 0 })), /native code/u);
    t.end();
  });
}

t.test('label selectors do not accept constructor or toString as an operator', (t) => {
  t.throws(() => parseLabelSelector('a constructor (b)'), { code: 400 });
  t.notOk(matchesLabels([compileRequirement({ key: 'a', operator: 'toString', values: ['b'] })], { a: 'b' }));
  t.end();
});
