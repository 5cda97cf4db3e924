/**
 * The Summary tabs of PersistentVolumeClaims, ConfigMaps and Secrets, which show their content and the pods and
 * workloads that use them.
 */
import type { ClaimPlace, ConfigMap, KubeObject, PersistentVolumeClaim, Secret } from '@flotilla/api';
import type { VNode } from 'preact';
import { topLevel } from '../../objects/holdings.ts';
import { isKind, referenceTo } from '../../objects/kinds.ts';
import { describeUse } from '../../objects/pod-spec.ts';
import { dataEntries } from '../../objects/secrets.ts';
import { Card, Facts } from '../../parts/card.tsx';
import { type Column, List, Table, nameColumn } from '../../parts/list.tsx';
import { Link, Problems, State } from '../../parts/marks.tsx';
import { useAnswer, useComposeServices, useHealth } from '../../server/use-answers.ts';
import { useObjects } from '../../server/use-objects.ts';
import { useWorkloads } from '../../server/use-workloads.ts';

/** The columns of `flotilla volume list`. */
const placeColumns: readonly Column<ClaimPlace>[] = [
  {
    title: 'Node',
    cell: ({ node, used }) =>
      node === undefined ? used ? 'All nodes' : '–' : <Link to={{ kind: 'Node', name: node }} />,
  },
  { title: 'Data', cell: ({ state, problem }) => <State tone={problem ? 'bad' : 'done'} word={state} why={problem} /> },
  { title: 'Used', cell: ({ used = '–' }) => used },
  { title: 'Last backup', isDetail: true, cell: ({ lastBackup }) => lastBackup },
];

export function ClaimSummary({ claim }: { readonly claim: PersistentVolumeClaim }): VNode {
  const { volumeName, storageClassName, resources } = claim.spec;
  const { namespace, name } = claim.metadata;
  const reading = useAnswer('claim', { namespace, name, version: volumeName, pace: 'rare' });
  const facts = {
    Requested: resources?.requests?.['storage'],
    Volume: volumeName ? <Link to={{ kind: 'PersistentVolume', name: volumeName }} /> : 'None yet',
    Class: storageClassName && <Link to={{ kind: 'StorageClass.storage.k8s.io', name: storageClassName }} />,
  };
  return (
    <>
      <UsedBy object={claim} />
      <Card title="Storage">
        <Facts of={facts} />
        {!reading.isForbidden && <Problems readings={[reading]} />}
        {reading.value && <Table columns={placeColumns} rows={reading.value} keyOf={({ node }) => node} />}
      </Card>
    </>
  );
}

export function DataSummary({ object }: { readonly object: ConfigMap | Secret }): VNode {
  const entries = dataEntries(object);
  return (
    <>
      <Card title="Data">
        {entries.map(([key, value]) => (
          <div key={key}>
            <h3>{key}</h3>
            <pre class="value">{value}</pre>
          </div>
        ))}
        {entries.length === 0 && <p class="quiet">It is empty.</p>}
      </Card>
      <UsedBy object={object} />
    </>
  );
}

/**
 * Lists the pods and workloads that use the object. Workloads are included because a workload may currently have no
 * pods.
 */
export function UsedBy({ object }: { readonly object: KubeObject }): VNode {
  const { namespace, name } = object.metadata;
  const { workloads, pods, readings } = useWorkloads(namespace);
  const isClaim = isKind(object, 'PersistentVolumeClaim');
  const compose = useComposeServices(namespace, isClaim);
  const services = useObjects('StackService', { namespace }).value ?? [];
  const usesOf = (user: KubeObject): string => {
    const service = compose.find(user);
    if (!service) return describeUse(user, referenceTo(object));
    return service.claims.includes(name) ? `as a volume of the Compose service ${service.name}` : '';
  };
  const users = [...services, ...topLevel(workloads), ...pods].filter(usesOf);
  const assess = useHealth(namespace, users);
  return (
    <List
      title="Used by"
      objects={users}
      columns={[
        nameColumn,
        { title: 'How', cell: usesOf },
        { title: 'State', cell: (user) => <State {...assess(user)} why={undefined} /> },
      ]}
      readings={compose.reading.isForbidden ? readings : [...readings, compose.reading]}
      rowsPerPage={10}
      empty="No pod or pod template refers to it."
    />
  );
}
