/**
 * Tests the warnings for objects that are accepted but questionable. The expected messages come from
 * `pkg/api/KIND/warnings.go` and the strategies in Kubernetes.
 */
import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import { type KubeObject, builtinKinds, decodeObject } from '@flotilla/api';
import { makeCertificate } from '@flotilla/base/certificate';
import t from 'tap';

/**
 * Returns the warnings for a create or an update of an object.
 * @param generations the generations of the old and the new object. Omit it for a create.
 */
function warningsOf(type: string, body: object, generations?: readonly [number, number]): readonly string[] {
  const [apiVersion = '', name = ''] = type.split(' ');
  const kind = builtinKinds.byType({ apiVersion, kind: name });
  if (!kind) throw new Error(`${type} is not served`);
  const object = kind.resource.defaults(decodeObject(kind, { metadata: { name: 'x' }, ...body }).object);
  const at = (generation: number): KubeObject => ({ ...object, metadata: { ...object.metadata, generation } });
  return generations
    ? kind.resource.warnings(at(generations[1]), at(generations[0]))
    : kind.resource.warnings(object, undefined);
}

const container = { name: 'a', image: 'i' };
const ofPod = (spec: object) => warningsOf('v1 Pod', { spec: { containers: [container], ...spec } });
const ofContainer = (more: object) => ofPod({ containers: [{ ...container, ...more }] });

void t.test(
  'a pod gets warnings for removed volume types, non-functional annotations and non-canonical IP addresses',
  (t) => {
    const annotations = { 'seccomp.security.alpha.kubernetes.io/pod': 'runtime/default' };
    const spec = {
      containers: [container],
      volumes: [{ name: 'a', cephfs: { monitors: ['a'] } }],
      hostAliases: [{ ip: '2001:DB8::1' }],
    };
    t.same(warningsOf('v1 Pod', { metadata: { name: 'x', annotations }, spec }), [
      'metadata.annotations[seccomp.security.alpha.kubernetes.io/pod]: non-functional in v1.27+; use the "seccompProfile" field instead',
      'spec.volumes[0].cephfs: deprecated in v1.28, non-functional in v1.31+',
      'spec.hostAliases[0].ip: IPv6 address "2001:DB8::1" should be in RFC 5952 canonical format ("2001:db8::1")',
    ]);
    t.end();
  },
);

void t.test(
  'a pod gets warnings for fractional byte amounts, shadowed environment variables and duplicate ports',
  (t) => {
    t.same(
      ofContainer({
        resources: { limits: { cpu: '100m', memory: '1Mi' } },
        ports: [{ containerPort: 80 }, { containerPort: 81 }],
      }),
      [],
    );
    t.same(ofContainer({ resources: { requests: { memory: '100m' } } }), [
      'spec.containers[0].resources.requests[memory]: fractional byte value "100m" is invalid, must be an integer',
    ]);
    t.same(ofContainer({ env: ['1', '$(A):2', '3'].map((value) => ({ name: 'A', value })) }), [
      'spec.containers[0].env[2]: hides previous definition of "A", which may be dropped when using apply',
    ]);
    const port = { containerPort: 80, name: 'web' };
    t.same(ofContainer({ ports: [port, { containerPort: 80 }, { containerPort: 80, hostPort: 80 }] }), [
      'spec.containers[0].ports[1]: duplicate port definition with spec.containers[0].ports[0]',
      'spec.containers[0].ports[2]: overlapping port definition with spec.containers[0].ports[0]',
    ]);
    t.same(ofContainer({ ports: [port, { ...port, protocol: 'UDP' }] }), [
      'spec.containers[0].ports[1]: duplicate port name "web" with spec.containers[0].ports[0], services and probes that select ports by name will use spec.containers[0].ports[0]',
    ]);
    t.end();
  },
);

void t.test('a pod gets warnings for deprecated node labels, missing label selectors and duplicate list items', (t) => {
  t.same(ofPod({ nodeSelector: { 'beta.kubernetes.io/os': 'linux', constructor: 'a' } }), [
    'spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os" instead',
  ]);
  const spread = {
    maxSkew: 1,
    topologyKey: 'failure-domain.beta.kubernetes.io/zone',
    whenUnsatisfiable: 'DoNotSchedule',
  };
  t.same(ofPod({ topologySpreadConstraints: [spread] }), [
    'spec.topologySpreadConstraints[0].topologyKey: failure-domain.beta.kubernetes.io/zone is deprecated since v1.17; use "topology.kubernetes.io/zone" instead',
    'spec.topologySpreadConstraints[0].labelSelector: a null labelSelector results in matching no pod',
  ]);
  t.same(
    ofPod({
      affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: 'a' }] } },
    }),
    [
      'spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].labelSelector: a null labelSelector results in matching no pod',
    ],
  );
  t.same(
    ofPod({
      hostAliases: [{ ip: '1.1.1.1' }, { ip: '1.1.1.1' }],
      imagePullSecrets: [{ name: 'a' }, { name: 'a' }, {}],
    }),
    [
      'spec.hostAliases[1].ip: duplicate ip "1.1.1.1"',
      'spec.imagePullSecrets[1].name: duplicate name "a"',
      'spec.imagePullSecrets[2].name: invalid empty name ""',
    ],
  );
  t.end();
});

void t.test(
  'a workload gets a warning about its name on create, and warnings about its pod template whenever its spec changes',
  (t) => {
    const annotations = { 'scheduler.alpha.kubernetes.io/critical-pod': '' };
    const template = { metadata: { annotations }, spec: { containers: [container] } };
    const body = { metadata: { name: 'a.b' }, spec: { template } };
    const ofTemplate =
      'spec.template.metadata.annotations[scheduler.alpha.kubernetes.io/critical-pod]: non-functional in v1.16+; use the "priorityClassName" field instead';
    t.same(warningsOf('apps/v1 Deployment', body), [
      'metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label is recommended: [must not contain dots]',
      ofTemplate,
    ]);
    t.same(warningsOf('apps/v1 Deployment', body, [1, 1]), []);
    for (const type of ['Deployment', 'DaemonSet', 'ReplicaSet', 'StatefulSet'])
      t.same(warningsOf(`apps/v1 ${type}`, body, [1, 2]), [ofTemplate]);
    t.same(warningsOf('batch/v1 CronJob', { spec: { jobTemplate: { spec: { template } } } }), [
      `spec.jobTemplate.${ofTemplate}`,
    ]);
    t.end();
  },
);

void t.test(
  'Services, Ingresses, PersistentVolumes and their claims get warnings for ignored, deprecated or suspicious fields',
  (t) => {
    t.same(warningsOf('v1 Service', { spec: { clusterIP: 'None' } }), []);
    t.same(warningsOf('v1 Service', { spec: { clusterIP: 'None', externalIPs: ['1.1.1.1'], externalName: 'a' } }), [
      'spec.externalIPs is ignored for headless services',
      'spec.externalName is ignored when spec.type is not "ExternalName"',
    ]);
    const metadata = { name: 'x', annotations: { 'kubernetes.io/ingress.class': 'a' } };
    t.match(warningsOf('networking.k8s.io/v1 Ingress', { metadata }), [/please use 'spec.ingressClassName'/u]);
    t.match(warningsOf('v1 PersistentVolumeClaim', { spec: { resources: { requests: { storage: '1.1Gi' } } } }), [
      'spec.resources.requests[storage]: fractional byte value "1181116006400m"',
    ]);
    t.match(warningsOf('v1 PersistentVolume', { spec: { persistentVolumeReclaimPolicy: 'Recycle' } }), [
      'is deprecated',
    ]);
    t.end();
  },
);

void t.test('a TLS Secret gets a warning unless it contains a certificate and the matching private key', async (t) => {
  const { certificate, key } = await makeCertificate({
    subject: { commonName: 'a' },
    purpose: { type: 'self-signed-server', hosts: ['a'] },
    notBefore: new Date('2020-01-01'),
    notAfter: new Date('2049-01-01'),
  });
  const pkcs8 = { type: 'pkcs8', format: 'pem' } as const;
  const block = (type: string) => `-----BEGIN ${type}-----\nAAAA\n-----END ${type}-----\n`;
  const rsa = generateKeyPairSync('rsa', { modulusLength: 1024 }).privateKey;
  const cases: readonly (readonly [string, string | Buffer, string?])[] = [
    [certificate, key],
    [
      `${certificate}\n${certificate}`,
      block('EC PARAMETERS') + String(createPrivateKey(key).export({ ...pkcs8, type: 'sec1' })),
    ],
    ['nothing', 'nothing', 'tls: failed to find any PEM data in certificate input'],
    [
      key,
      certificate,
      'tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched',
    ],
    [
      block('X509 CRL'),
      key,
      'tls: failed to find "CERTIFICATE" PEM block in certificate input after skipping PEM blocks of the following types: [X509 CRL]',
    ],
    [certificate, '', 'tls: failed to find any PEM data in key input'],
    [certificate, certificate, 'tls: found a certificate rather than a key in the PEM for the private key'],
    [block('CERTIFICATE'), key, 'x509: malformed certificate'],
    [certificate, block('PRIVATE KEY'), 'tls: failed to parse private key'],
    [certificate, generateKeyPairSync('x25519').privateKey.export(pkcs8), 'tls: failed to parse private key'],
    [certificate, rsa.export(pkcs8), 'tls: private key type does not match public key type'],
    [certificate, rsa.export({ ...pkcs8, type: 'pkcs1' }), 'tls: private key type does not match public key type'],
    [
      certificate,
      generateKeyPairSync('ed25519').privateKey.export(pkcs8),
      'tls: private key type does not match public key type',
    ],
    [
      certificate,
      generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export(pkcs8),
      'tls: private key does not match public key',
    ],
  ];
  for (const [crt, its, warning] of cases) {
    const secret = { type: 'kubernetes.io/tls', stringData: { 'tls.crt': crt, 'tls.key': String(its) } };
    t.same(warningsOf('v1 Secret', secret), warning === undefined ? [] : [warning]);
  }
  t.same(warningsOf('v1 Secret', { stringData: { 'tls.crt': 'nothing' } }), []);
});

void t.test('a StorageClass gets no warning for a third-party provisioner', async (t) => {
  t.same(warningsOf('storage.k8s.io/v1 StorageClass', { provisioner: 'csi.example.com' }), []);
});
