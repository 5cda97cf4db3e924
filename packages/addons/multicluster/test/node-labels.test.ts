/**
 * Tests that the labels of a child cluster's nodes are reported to the parent and copied to the child's ManagedCluster,
 * where Subscriptions can select them.
 */
import { type Node, nodes } from '@flotilla/api';
import { type ControllerTerm, runTerm } from '@flotilla/api-client/controller';
import { createTaskGroup, silentLogger as logger } from '@flotilla/base';
import { managedClusters } from '@flotilla/multicluster';
import t from 'tap';
import { commonNodeLabels } from '../dist/agent/node-labels.js';
import { runReporter } from '../dist/agent/report.js';
import { setUpNodeLabelLifter } from '../dist/hub/node-labels.js';
import { merge, startFleet, workload } from './support/fleet.ts';

const [gpu, zone] = ['node.clusternet.io/gpu', 'node.clusternet.io/zone'];
const node = (labels: object) => ({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'one', labels } }) as Node;

t.test('commonNodeLabels reports a node label if at least 80 % of the worker nodes have it', async (t) => {
  const [yes, no, server] = [{ [gpu]: 'yes' }, { [gpu]: 'no' }, { 'node-role.kubernetes.io/control-plane': '' }];
  const cases: Record<string, [object[], string[]]> = {
    'four of five': [[yes, yes, yes, yes, no], [`${gpu}=yes`]],
    'three of four': [[yes, yes, yes, {}], []],
    'labels with another prefix are not reported': [
      [{ region: 'north', [zone]: '', ...yes }],
      [`${gpu}=yes`, `${zone}=`],
    ],
    'control plane nodes are ignored': [[{ ...server, ...no }, yes], [`${gpu}=yes`]],
    'control plane nodes are used if there are no workers': [[{ ...server, ...no }], [`${gpu}=no`]],
    'no nodes': [[], []],
  };
  for (const [title, [all, expected]] of Object.entries(cases))
    t.strictSame(commonNodeLabels(all.map(node)), expected, title);
});

t.test(
  "a ManagedCluster's labels follow the node labels that its agent reports, but labels set by an administrator are never overwritten",
  async (t) => {
    const { parent, clock, children, subscribe, replicas } = await startFleet(t);
    const [{ client: child, at }] = children;
    const group = createTaskGroup();
    t.teardown(() => group.close());
    const setup = (term: ControllerTerm): void => setUpNodeLabelLifter(term, term.informer(managedClusters));
    group.run('lifter', (signal) => runTerm({ client: parent, signal }, { setup, eventSource: 'test', clock, logger }));
    group.run('reporter', (signal) =>
      runReporter({ parent, cluster: at, child, access: undefined, clock, logger, signal }),
    );
    const labelsAfter = async (change: Promise<unknown>) => {
      await change.then(() => clock.advance(30_000));
      return (await parent.resource(managedClusters).get(at)).metadata.labels;
    };
    const relabel = (labels: object) => merge(child, nodes, { name: 'one' }, { metadata: { labels } });
    const own = { name: 'a', [zone]: 'mine' };
    await merge(parent, managedClusters, at, { metadata: { labels: own } });
    await subscribe([workload()], { subscribers: [{ clusterAffinity: { matchLabels: { [gpu]: 'yes' } } }] });

    const created = child.resource(nodes).create(node({ [gpu]: 'yes', [zone]: 'theirs' }));
    t.strictSame(await labelsAfter(created), { ...own, [gpu]: 'yes' });
    t.strictSame(await replicas(), [6, undefined, undefined]);
    t.strictSame(await labelsAfter(relabel({ [gpu]: 'no' })), { ...own, [gpu]: 'no' });
    t.strictSame(await labelsAfter(relabel({ [gpu]: null, [zone]: null })), own);
    for (const label of ['region=north', 'node-clusternet.io/a=b', `${gpu}=a,b`]) {
      const report = merge(parent, managedClusters, at, { status: { nodeLabels: [label] } }, { subresource: 'status' });
      await t.rejects(report, /nodeLabels/, label);
    }
  },
);
