/**
 * The objects that each round of the soak test creates and deletes. Every name, label, port and API group is new in
 * each round, so that any map in Flotilla that never removes such keys shows up as a leak.
 */
import {
  configMaps,
  customResourceDefinitions,
  daemonSets,
  deployments,
  jobs,
  namespaces,
  networkPolicies,
  persistentVolumeClaims,
  resourceQuotas,
  secrets,
  services,
  validatingAdmissionPolicies,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { busyboxImage } from '../../support/hosts/containers.ts';
import type { Draft } from './actions.ts';

export interface Round {
  /** The number of the round, starting at 1. */
  readonly number: number;
  /** The name of the round's namespace, and of most of its objects. */
  readonly name: string;
  /** The tag of the image that the round builds. */
  readonly image: string;
  readonly customType: ResourceType;
}

export function describeRound(number: number): Round {
  const name = `round-${number}`;
  const customType = { group: `${name}.soak.test`, version: 'v1', kind: 'Widget', plural: 'widgets', namespaced: true };
  return { number, name, image: `localhost/${name}:built`, customType };
}

const residentLabels = { app: 'resident' };

/**
 * A pod on each node that stays for the whole run. It keeps alive the helper processes that would exit with a node's
 * last pod. The test also opens exec and log streams to it, so that anything that they leak in a long-lived container
 * accumulates.
 */
export const resident: Draft = {
  type: daemonSets,
  metadata: { namespace: 'default', name: 'resident' },
  spec: {
    selector: { matchLabels: residentLabels },
    template: {
      metadata: { labels: residentLabels },
      spec: {
        containers: [
          { name: 'main', image: busyboxImage, command: ['sh', '-c', 'echo started; exec sleep 1000000000'] },
        ],
      },
    },
  },
};

/** Returns the round's cluster-scoped objects. Deleting them deletes all other objects of the round. */
export function clusterObjects({ name, customType }: Round): readonly Draft[] {
  const { group, version, kind, plural } = customType;
  const validations = [{ rule: `self.size > 0 && self.owner == '${name}'` }];
  const properties = { size: { type: 'integer' }, owner: { type: 'string', pattern: `^${name}$` } };
  const spec = { type: 'object', properties, 'x-kubernetes-validations': validations };
  const schema = { openAPIV3Schema: { type: 'object', properties: { spec } } };
  const rule = { apiGroups: [group], apiVersions: [version], operations: ['CREATE', 'UPDATE'], resources: [plural] };
  return [
    { type: namespaces, metadata: { name } },
    {
      type: customResourceDefinitions,
      metadata: { name: `${plural}.${group}` },
      spec: {
        group,
        scope: 'Namespaced',
        names: { kind, plural },
        versions: [{ name: version, served: true, storage: true, schema }],
      },
    },
    {
      type: validatingAdmissionPolicies,
      metadata: { name },
      spec: {
        matchConstraints: { resourceRules: [rule] },
        validations: [{ expression: `object.metadata.namespace == '${name}'` }],
      },
    },
    {
      type: validatingAdmissionPolicyBindings,
      metadata: { name },
      spec: { policyName: name, validationActions: ['Deny'] },
    },
  ];
}

/** Returns a web server with two pods, its Services and policies, and a custom resource. */
export function serverObjects({ number, name, image, customType }: Round): readonly Draft[] {
  const metadata = { namespace: name, name };
  const labels = { app: name, [name]: 'server' };
  const volumes = [
    { name: 'config', configMap: { name } },
    { name: 'secret', secret: { secretName: name } },
    { name: 'memory', emptyDir: { medium: 'Memory' } },
  ];
  const container = {
    name,
    image,
    command: ['sh', '-c', 'trap exit TERM; httpd -p 8080 -h /www; echo started; sleep 1000000000 & wait'],
    resources: { requests: { cpu: '10m' }, limits: { memory: '128Mi' } },
    readinessProbe: { httpGet: { port: 8080 }, periodSeconds: 2, timeoutSeconds: 30 },
    volumeMounts: volumes.map((volume) => ({ name: volume.name, mountPath: `/${volume.name}` })),
  };
  const template = { metadata: { labels }, spec: { containers: [container], volumes } };
  const ports = [{ port: 20_000 + (number % 5_000), targetPort: 8080 }];
  const ingress = [{ from: [{ podSelector: { matchLabels: { [name]: 'client' } } }], ports: [{ port: 8080 }] }];
  return [
    { type: resourceQuotas, metadata, spec: { hard: { pods: '100' } } },
    { type: configMaps, metadata, data: { name } },
    { type: secrets, metadata, stringData: { name } },
    { type: networkPolicies, metadata, spec: { podSelector: { matchLabels: labels }, ingress } },
    { type: services, metadata, spec: { selector: labels, ports: [{ port: 80, targetPort: 8080 }] } },
    {
      type: services,
      metadata: { namespace: name, name: `${name}-public` },
      spec: { type: 'LoadBalancer', selector: labels, ports },
    },
    { type: deployments, metadata, spec: { replicas: 2, selector: { matchLabels: labels }, template } },
    { type: customType, metadata, spec: { size: number, owner: name } },
  ];
}

/** Returns a Job that fetches the server's page through DNS, the Service and the NetworkPolicy, and stores it on a PersistentVolume. */
export function clientObjects({ name, image }: Round): readonly Draft[] {
  const metadata = { namespace: name, name };
  const container = {
    name: 'client',
    image,
    command: [
      'sh',
      '-c',
      `until timeout 5 wget -q -O /data/page http://${name}; do sleep 1; done; grep ${name} /data/page`,
    ],
    volumeMounts: [{ name: 'data', mountPath: '/data' }],
  };
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: name } }];
  const pod = { restartPolicy: 'Never', containers: [container], volumes };
  return [
    {
      type: persistentVolumeClaims,
      metadata,
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
    },
    { type: jobs, metadata, spec: { template: { metadata: { labels: { [name]: 'client' } }, spec: pod } } },
  ];
}
