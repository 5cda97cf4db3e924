/**
 * Tests the protobuf encoding and decoding of Kubernetes objects. The tests in test/conformance/kubernetes compare
 * both with the Go code.
 */
import {
  type Model,
  type Schema,
  decodeProtobuf,
  deepEqual,
  encodeProtobuf,
  encodeWatchFrame,
  fromKubeApiserver,
  hasProtobuf,
  kinds,
  protobufMaxFields,
} from '@flotilla/api';
import t from 'tap';

/**
 * Fixtures for the schema of a CustomResourceDefinition. The schema is written by hand because the type is recursive,
 * and some of its keywords accept either a schema or another type.
 */
const text = { type: 'string' };
const definitionSchema = {
  type: 'object',
  default: { a: [1] },
  properties: {
    list: { items: text, minItems: 0, maximum: 2.5, enum: [['a'], null] },
    tuple: { items: [text, text], additionalItems: false },
    map: { additionalProperties: text },
    open: { additionalProperties: true, dependencies: { a: ['b'], c: text } },
  },
};

const innerTemplate = { name: 'a', schedulingPolicy: { basic: {} } };
const recursiveTemplate = { ...innerTemplate, compositePodGroupTemplates: [innerTemplate] };

/** Builds a value in which every field of the schema is set. No value is zero, because zero values may be omitted. */
function fullValue(schema: Schema): unknown {
  switch (schema.type) {
    case 'model':
      if (schema.name.endsWith('.CompositePodGroupTemplate')) return recursiveTemplate;
      return schema.name.endsWith('.JSONSchemaProps') ? definitionSchema : fullObject(schema);
    case 'list':
      return [fullValue(schema.items), fullValue(schema.items)];
    case 'map':
      return Object.fromEntries(['a', '__proto__'].map((key) => [key, fullValue(schema.values)]));
    case 'boolean':
      return true;
    case 'int32':
      return -7;
    case 'int64':
      return 2 ** 52 + 1;
    case 'double':
      return -0.5;
    case 'quantity':
      return '500m';
    case 'intOrString':
      return '25%';
    case 'time':
      return '2026-01-02T03:04:05Z';
    case 'microTime':
      return '2026-01-02T03:04:05.060708Z';
    case 'duration':
      return '15.25s';
    case 'bytes':
      return 'aGVsbG8=';
    case 'raw':
      return { 'f:spec': {} };
    case 'string':
      return 'ž漢';
  }
}

/**
 * Builds an object with every field set except `apiVersion` and `kind`. Protobuf has no fields for these two in an
 * embedded object, such as a volume claim template.
 */
function fullObject({ fields }: Model): Record<string, unknown> {
  const isType = (name: string): boolean => 'metadata' in fields && (name === 'apiVersion' || name === 'kind');
  const own = Object.entries(fields).filter(([name]) => !isType(name));
  return Object.fromEntries(own.map(([name, field]) => [name, fullValue(field.schema)]));
}

void t.test('every field of every built-in kind survives a protobuf round trip', (t) => {
  for (const { apiVersion, kind, model } of kinds) {
    const object = { ...fullObject(model), apiVersion, kind };
    t.ok(deepEqual(decodeProtobuf(encodeProtobuf(object)), object), kind);
  }
  t.end();
});

function varint(value: number): readonly number[] {
  return value < 128 ? [value] : [(value % 128) + 128, ...varint(Math.floor(value / 128))];
}

/** Encodes a length-delimited protobuf field. */
function field(number: number, content: Uint8Array | string): Buffer {
  const bytes = Buffer.from(content);
  return Buffer.concat([Buffer.from([number * 8 + 2, ...varint(bytes.length)]), bytes]);
}

function body(kind: string, message: Uint8Array, apiVersion = 'v1'): Buffer {
  return Buffer.concat([
    Buffer.from('k8s\0'),
    field(1, Buffer.concat([field(1, apiVersion), field(2, kind)])),
    field(2, message),
  ]);
}

void t.test('encodeProtobuf writes the fields that the JSON has, and skips null and unknown keys', (t) => {
  const unknown = { nested: [{ text: '"}]' }, 1e21], codes: 1 };
  const object = { apiVersion: 'v1', kind: 'Status', ...unknown, code: 404, details: null, status: 'Failure' };
  const status = Buffer.concat([Buffer.from([6 * 8, ...varint(404)]), field(2, 'Failure')]);
  t.equal(encodeProtobuf(object).toString('hex'), body('Status', status).toString('hex'));
  t.end();
});

void t.test('encodeProtobuf takes no key for a field whose name it only resembles', (t) => {
  const metadata = { '': 'x', n: 'x', nam: 'x', Name: 'x', nape: 'x', names: 'x', 'name"': 'x', namespace: 'a' };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata };
  t.same(decodeProtobuf(encodeProtobuf(pod))['metadata'], { namespace: 'a' });
  t.end();
});

void t.test('encodeProtobuf copies text of any length, with any escapes, from compact and from indented JSON', (t) => {
  const tails = ['', '"', '\\', '\\"', '\n\u0000', 'ž漢😀', '}],:'];
  for (const length of [0, 1, 62, 63, 64, 93, 94, 95, 96, 97, 125, 126, 127, 128, 16_380, 16_384, 2 ** 21]) {
    const texts = tails.flatMap((tail) => ['x'.repeat(length) + tail, tail + 'x'.repeat(length)]);
    const data = Object.fromEntries(texts.map((value, index) => [`${index}${value.slice(-200)}`, value]));
    const metadata = { generation: length + 1, managedFields: [{ fieldsV1: { [`k:${texts[2]}`]: {} } }] };
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data, immutable: false };
    for (const indent of ['', '\t ']) {
      const json = Buffer.from(JSON.stringify(object, undefined, indent));
      t.ok(deepEqual(decodeProtobuf(encodeProtobuf(object, json)), object), `${length} characters`);
    }
  }
  t.end();
});

void t.test('encodeProtobuf writes a zero for a value of the wrong type, as another program may have stored', (t) => {
  const metadata = { name: 1, generation: -1.5, creationTimestamp: 'never', labels: [] };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata };
  t.same(decodeProtobuf(encodeProtobuf(pod))['metadata'], {
    creationTimestamp: '1970-01-01T00:00:00Z',
  });
  t.end();
});

void t.test('encodeProtobuf throws for truncated JSON instead of reading past its end', (t) => {
  const object = { apiVersion: 'v1', kind: 'ConfigMap', unknown: [{}], data: { a: 'x'.repeat(200) }, immutable: true };
  const json = Buffer.from(JSON.stringify(object));
  for (let length = 0; length < json.length; length++)
    t.throws(() => encodeProtobuf(object, json.subarray(0, length)), SyntaxError);
  t.end();
});

void t.test(
  'decodeProtobuf decodes the union-typed CRD schema keywords items, additionalProperties and additionalItems',
  (t) => {
    const inner = field(5, 'string');
    const tag = (number: number, content: Buffer): Buffer =>
      Buffer.concat([Buffer.from([...varint(number * 8 + 2), content.length]), content]);
    const schema = Buffer.concat([
      tag(24, field(1, inner)),
      tag(30, Buffer.concat([Buffer.from([8, 1]), field(2, inner)])),
      tag(33, Buffer.from([8, 0])),
    ]);
    const spec = field(2, field(7, field(4, field(1, schema))));
    const openAPIV3Schema = { items: text, additionalProperties: text, additionalItems: false };
    t.strictSame(decodeProtobuf(body('CustomResourceDefinition', spec, 'apiextensions.k8s.io/v1'))['spec'], {
      versions: [{ schema: { openAPIV3Schema } }],
    });
    t.end();
  },
);

void t.test('hasProtobuf is true only for types that have a protobuf message in Kubernetes', (t) => {
  t.ok(hasProtobuf({ apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'Role' }));
  t.ok(hasProtobuf({ apiVersion: 'example.com/v1', kind: 'DeleteOptions' }));
  t.notOk(hasProtobuf({ apiVersion: 'apps.example.com/v1', kind: 'Deployment' }));
  t.notOk(hasProtobuf({ apiVersion: 'meta.k8s.io/v1', kind: 'Table' }));
  t.ok(hasProtobuf({ apiVersion: 'apiextensions.k8s.io/v1', kind: 'CustomResourceDefinitionList' }));
  t.notOk(hasProtobuf({ apiVersion: 'v1', kind: 'constructor' }));
  t.throws(() => decodeProtobuf(body('Deployment', Buffer.alloc(0), 'apps.example.com/v1')), /has no protobuf message/);
  t.end();
});

void t.test('decodeProtobuf accepts packed numbers, merges repeated messages and skips unknown fields', (t) => {
  const context = field(14, field(4, Buffer.from([1, 2, 0x80, 1])));
  const names = [field(2, field(1, 'a')), field(2, field(2, 'image'))];
  const spec = Buffer.concat([context, ...names, Buffer.from([0x98, 6, 1])]);
  const pod = decodeProtobuf(body('Pod', Buffer.concat([field(2, spec), field(2, field(10, 'node'))])));
  t.same(pod['spec'], {
    securityContext: { supplementalGroups: [1, 2, 128] },
    containers: [{ name: 'a' }, { image: 'image' }],
    nodeName: 'node',
  });
  t.end();
});

void t.test(
  'decodeProtobuf rejects a truncated body, a body without the magic prefix and a body with too many fields',
  (t) => {
    const whole = encodeProtobuf({ ...fullObject(kinds[0]?.model as Model), apiVersion: 'v1', kind: 'ConfigMap' });
    for (let length = 0; length < whole.length; length++) {
      // A truncated body does not always make the decoder throw, because a body that is cut between two fields is still
      // a valid message.
      try {
        decodeProtobuf(whole.subarray(0, length));
      } catch (error) {
        t.match(error, { name: 'WireFormatError' }, { diagnostic: false });
      }
    }
    t.throws(() => decodeProtobuf(Buffer.from('{}')), /must begin with/);
    const items = Buffer.alloc(2 * protobufMaxFields + 2, Buffer.from([0x12, 0]));
    t.throws(() => decodeProtobuf(body('ConfigMapList', items)), /more than 250000 fields/);
    t.end();
  },
);

void t.test(
  'encodeWatchFrame writes a length prefix, then the event type and the object in its protobuf envelope',
  (t) => {
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' } };
    const frame = encodeWatchFrame('ADDED', object);
    t.equal(frame.readUInt32BE(), frame.length - 4);
    const inner = encodeProtobuf(object);
    t.equal(
      frame.subarray(4).toString('hex'),
      Buffer.concat([field(1, 'ADDED'), field(2, field(1, inner))]).toString('hex'),
    );
    t.end();
  },
);

void t.test('the kinds that kube-apiserver stores in a beta version are read as v1', (t) => {
  const stored = [
    ['certificates.k8s.io/v1beta1', 'ClusterTrustBundle'],
    ['certificates.k8s.io/v1beta1', 'PodCertificateRequest'],
    ['storagemigration.k8s.io/v1beta1', 'StorageVersionMigration'],
    ['resource.k8s.io/v1beta2', 'DeviceTaintRule'],
  ] as const;
  for (const [apiVersion, kind] of stored) {
    const object = fromKubeApiserver(body(kind, field(1, field(1, 'a')), apiVersion));
    t.match(object, { apiVersion: /\/v1$/, kind, metadata: { name: 'a' } });
  }
  t.end();
});
