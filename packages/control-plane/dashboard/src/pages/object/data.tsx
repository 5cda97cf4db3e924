/**
 * The Summary tabs of PersistentVolumeClaims, ConfigMaps and Secrets, which show their content and the pods and
 * workloads that use them.
 */
import type { ConfigMap, KubeObject, PersistentVolumeClaim, Secret } from '@flotilla/api';
import type { VNode } from 'preact';
import { assessHealth } from '../../objects/health.ts';
import { topLevel } from '../../objects/holdings.ts';
import { findDependencies } from '../../objects/pod-spec.ts';
import { dataEntries } from '../../objects/secrets.ts';
import { Card, Facts } from '../../parts/card.tsx';
import { List, nameColumn } from '../../parts/list.tsx';
import { Link, State } from '../../parts/marks.tsx';
import { useWorkloads } from '../../server/use-workloads.ts';

export function ClaimSummary({ claim }: { readonly claim: PersistentVolumeClaim }): VNode {
  const { volumeName, storageClassName, resources } = claim.spec;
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
export function UsedBy({ object: { kind, metadata } }: { readonly object: KubeObject }): VNode {
  const { workloads, pods, readings } = useWorkloads(metadata.namespace);
  const usesOf = (user: KubeObject): string =>
    findDependencies(user)
      .filter((one) => one.kind === kind && one.name === metadata.name)
      .map(({ how }) => how)
      .join('; ');
  return (
    <List
      title="Used by"
      objects={[...topLevel(workloads), ...pods].filter(usesOf)}
      columns={[
        nameColumn,
        { title: 'How', cell: usesOf },
        { title: 'State', cell: (user) => <State {...assessHealth(user)} why={undefined} /> },
      ]}
      readings={readings}
      rowsPerPage={10}
      empty="No pod or pod template refers to it."
    />
  );
}
