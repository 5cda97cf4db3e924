/** Tests the models that are built from the field tables in `facts/`. */
import { decode, loadModel, type autoscalingV2, type Deployment, type Model, type Schema } from '@flotilla/api';
import { fields as texts } from '../gen/fields.js';
import t from 'tap';

const scalars = 'string bytes boolean int32 int64 double quantity intOrString time microTime duration raw'.split(' ');
const allowed = {
  patchStrategy: ['merge', 'replace', 'retainKeys', 'merge,retainKeys'],
  listType: ['atomic', 'set', 'map'],
  mapType: ['atomic', 'granular'],
};

function leafOf(schema: Schema): string {
  if (schema.type === 'list') return leafOf(schema.items);
  return schema.type === 'map' ? leafOf(schema.values) : schema.type;
}

const names = Object.entries(texts).flatMap(([section, structs]) =>
  Object.keys(structs).map((name) => [section, name]),
);
const models = names.map(([section, name]) => loadModel(section as 'core/v1', name as 'Pod') as Model);

void t.test(
  'loadModel builds a model with known field types and valid merge markers for every struct in the field tables',
  (t) => {
    t.ok(models.length > 650);
    for (const { name, fields } of models) {
      for (const [key, { schema, merging }] of Object.entries(fields)) {
        const leaf = leafOf(schema);
        if (leaf !== 'model' && !scalars.includes(leaf)) t.fail(`${name} ${key} is a ${leaf}`);
        for (const [word, values] of Object.entries(allowed)) {
          const value = merging[word as keyof typeof allowed];
          if (value !== undefined && !values.includes(value)) t.fail(`${name} ${key} has ${word} ${value}`);
        }
        if (merging.listType === 'map' && !merging.mapKeys) t.fail(`${name} ${key} has no keys`);
      }
    }
    t.end();
  },
);

void t.test(
  'loadModel returns a model with its OpenAPI name, the fields of inline structs, and the merge keys of its lists',
  (t) => {
    const volume = loadModel('core/v1', 'Volume');
    t.equal(volume.name, 'io.k8s.api.core.v1.Volume');
    t.ok('hostPath' in volume.fields, 'a field of VolumeSource');
    t.equal(loadModel('meta/v1', 'LabelSelector').name, 'io.k8s.apimachinery.pkg.apis.meta.v1.LabelSelector');
    t.ok(loadModel('meta/v1', 'LabelSelector').atomic);
    t.same(loadModel('core/v1', 'Container').fields['ports']?.merging, {
      patchStrategy: 'merge',
      patchMergeKey: 'containerPort',
      listType: 'map',
      mapKeys: ['containerPort', 'protocol'],
    });
    t.equal(loadModel('apps/v1', 'Deployment'), loadModel('apps/v1', 'Deployment'));
    t.end();
  },
);

void t.test('decode fills in the fields that Go always serializes', (t) => {
  const { object } = decode<Deployment>(loadModel('apps/v1', 'Deployment'), { spec: { template: { spec: {} } } });
  t.hasStrict(object, {
    metadata: { name: '' },
    spec: { strategy: {}, template: { metadata: {}, spec: {} } },
  });
  t.strictSame(object.spec.template.spec?.containers, []);
  t.notOk('name' in object.spec.template.metadata, 'a template need not have a name');
  const metric: autoscalingV2.MetricSpec = decode(loadModel('autoscaling/v2', 'MetricSpec'), { type: 'Pods' }).object;
  t.same(metric, { type: 'Pods' });
  t.end();
});
