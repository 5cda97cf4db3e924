/** Defines the pages of the dashboard and the navigation menu that links to them. */
import type { VNode } from 'preact';
import { linkTo } from './objects/route.ts';
import { ClustersPage, RecommendationsPage, StacksPage } from './pages/addons.tsx';
import { EventsPage } from './pages/events.tsx';
import { KindsPage } from './pages/kinds.tsx';
import { MachinesPage } from './pages/machines.tsx';
import { OverviewPage } from './pages/overview.tsx';
import { PodsPage } from './pages/pods.tsx';
import { WorkloadsPage } from './pages/workloads.tsx';
import { lazyComponent } from './parts/lazy.tsx';
import { type Resource, findServedResource } from './server/discovery.ts';

/** The pages of the main menu. The digit keys of the keyboard select them, in this order. */
export const mainPages = [
  { page: 'overview', title: 'Overview', Page: OverviewPage },
  { page: 'workloads', title: 'Workloads', Page: WorkloadsPage },
  { page: 'pods', title: 'Pods', Page: PodsPage },
  { page: 'events', title: 'Events', Page: EventsPage },
  { page: 'machines', title: 'Machines', Page: MachinesPage },
  { page: 'kinds', title: 'All kinds', Page: KindsPage },
];

/** The pages of add-ons. Each page appears in the menu only if the API server serves the page's `kind`. */
const addonPages = [
  { page: 'stacks', title: 'Stacks', Page: StacksPage, kind: 'StackService' },
  { page: 'recommendations', title: 'Recommendations', Page: RecommendationsPage, kind: 'VerticalPodAutoscaler' },
  { page: 'clusters', title: 'Child clusters', Page: ClustersPage, kind: 'ManagedCluster' },
];

const CreatePage = lazyComponent(async () => (await import('./pages/create.tsx')).CreatePage);

export const pages = [...mainPages, ...addonPages, { page: 'create', title: 'Create', Page: CreatePage }];

const commonKinds = [
  { page: 'Service', title: 'Services' },
  { page: 'Ingress', title: 'Ingresses' },
  { page: 'PersistentVolumeClaim', title: 'Volume claims' },
  { page: 'ConfigMap', title: 'ConfigMaps' },
  { page: 'Secret', title: 'Secrets' },
  { page: 'Namespace', title: 'Namespaces' },
];

/**
 * Matches the API groups of Kubernetes and of Flotilla's add-ons. Kinds in any other group are listed under "Custom
 * resources".
 */
const ownGroups = /^[^.]*$|\.(k8s\.io|flotilla\.dev|clusternet\.io)$/;

export function Menu({
  current,
  resources,
}: {
  readonly current: string;
  readonly resources: readonly Resource[];
}): VNode {
  const groups = {
    Cluster: mainPages,
    Resources: commonKinds,
    'Add-ons': addonPages.filter(({ kind }) => findServedResource(kind)),
    'Custom resources': resources
      .filter(({ group }) => !ownGroups.test(group))
      .map(({ kind, title }) => ({ page: kind, title })),
  };
  return (
    <nav aria-label="Pages">
      {Object.entries(groups).map(
        ([group, entries]) =>
          entries.length > 0 && (
            <div key={group}>
              <h3>{group}</h3>
              {entries.map(({ page, title }) => (
                <a key={page} href={linkTo({ page })} aria-current={page === current && 'page'}>
                  {title}
                </a>
              ))}
            </div>
          ),
      )}
    </nav>
  );
}
