/**
 * Repairs the veth pairs of the node's pods, and recreates the ones that another program has deleted. Recreating a pair
 * takes several commands, any of which can fail, so the keeper remembers unfinished work and resumes it in the next
 * reconciliation pass.
 */
import { OperatingError, endAll } from '@flotilla/base';
import {
  type KernelNetwork,
  type Link,
  type NodeRanges,
  applyCorrections,
  describeCorrection,
} from './kernel-network.ts';
import { type PodLink, findLostLinks, findPodLinks, podEndCommands, podLinkCorrections } from './pod-links.ts';
import { runTool } from './run-tool.ts';
import { correctSysctl, podLinkSysctls } from './sysctls.ts';

interface PodLinkKeeperOptions extends NodeRanges {
  readonly hasIpv6: boolean;
  /** Returns the IPs of the node's pods that are running and not terminating. */
  runningAddresses(): ReadonlySet<string>;
  /** Logs the descriptions of completed repairs, or nothing if `changes` is empty. */
  logRepairs(changes: readonly string[]): void;
}

interface PodLinkKeeper {
  /** Returns the pod links that the last call of `reconcile` found or created. */
  list(): readonly PodLink[];
  /**
   * Restores the state, addresses and routes of the pods' links, and recreates the deleted links of running pods. No
   * pod is restarted. Calls must not overlap.
   * @throws OperatingError `NETWORK_SETUP_FAILED` if a repair fails, after attempting all other repairs
   */
  reconcile(kernel: KernelNetwork): Promise<void>;
}

/** Creates a keeper that knows no links yet. It can recreate only the links that it has seen in an earlier pass. */
export function createPodLinkKeeper(options: PodLinkKeeperOptions): PodLinkKeeper {
  let links: readonly PodLink[] = [];
  /**
   * The deleted links that have not been recreated. Each is remembered until its namespace ID or pod IP is reused,
   * because a pod that is still starting needs its link back once it runs.
   */
  let lostLinks: readonly PodLink[] = [];
  /** The recreated links whose end inside the pod has not been configured yet. */
  let unfinishedLinks: readonly PodLink[] = [];

  const repairHostEnds = async (kernel: KernelNetwork, previous: readonly PodLink[]): Promise<void> => {
    const correctionsOf = (link: PodLink) => podLinkCorrections(link, kernel);
    await applyCorrections(links.flatMap(correctionsOf));
    // The runtime may still be setting up a new link, so only corrections to known links are logged as repairs.
    const repairs = links.filter((link) => isAmong(link, previous)).flatMap(correctionsOf);
    options.logRepairs(repairs.map(describeCorrection));
  };
  const configurePodEnd = async (link: PodLink, pid: string): Promise<void> => {
    const input = `${podEndCommands(link, options.nodeAddress).join('\n')}\n`;
    await runTool(['nsenter', `--target=${pid}`, '--net', 'ip', '-batch', '-'], { input });
    unfinishedLinks = unfinishedLinks.filter((other) => other !== link);
    options.logRepairs([`link ${link.name}`]);
  };
  const recreate = async (lost: PodLink): Promise<void> => {
    const pid = await findPodProcess(lost);
    const link = { ...lost, index: await createVethPair(lost, pid) };
    // Record the new link before configuring it, so that the next pass knows its addresses and routes even if a command
    // below fails or another program removes them again.
    lostLinks = lostLinks.filter((other) => other !== lost);
    links = [...links, link];
    unfinishedLinks = [...unfinishedLinks, link];
    for (const sysctl of podLinkSysctls(link.name, options)) correctSysctl(sysctl);
    await applyCorrections(podLinkCorrections(link, { links: [], podRoutes: [] }));
    await configurePodEnd(link, pid);
  };

  return {
    list: () => links,
    async reconcile(kernel) {
      const previous = links;
      links = findPodLinks(previous, options, kernel);
      lostLinks = findLostLinks([...previous, ...lostLinks], kernel);
      unfinishedLinks = unfinishedLinks.filter((link) => isAmong(link, links));
      const running = options.runningAddresses();
      const isRunning = ({ routes }: PodLink): boolean => routes.some(({ dst }) => running.has(dst));
      await endAll([
        () => repairHostEnds(kernel, previous),
        ...unfinishedLinks
          .filter(isRunning)
          .map((link) => async () => configurePodEnd(link, await findPodProcess(link))),
        ...lostLinks.filter(isRunning).map((link) => () => recreate(link)),
      ]);
    },
  };
}

function isAmong({ index }: PodLink, links: readonly PodLink[]): boolean {
  return links.some((link) => link.index === index);
}

/** Returns the ID of a process that runs in the network namespace of the link's pod, or throws if there is none. */
async function findPodProcess({ name, namespaceId, routes }: PodLink): Promise<string> {
  const listing = await runTool(['lsns', '--type=net', '--noheadings', '--raw', '--output=NETNSID,PID']);
  const pid = new RegExp(`^${namespaceId} ([1-9]\\d*)$`, 'm').exec(listing)?.[1];
  if (pid !== undefined) return pid;
  const message = `the pod at ${routes[0]?.dst} has lost its link ${name}, which can't be recreated because no process runs in the pod: delete the pod`;
  throw new OperatingError('NETWORK_SETUP_FAILED', message);
}

/**
 * Creates an unconfigured veth pair between the host and the network namespace of a process.
 * @returns the interface index of the host's end
 */
async function createVethPair({ name, mtu }: PodLink, pid: string): Promise<number> {
  const input = `link add ${name} mtu ${mtu} type veth peer name eth0 mtu ${mtu} netns ${pid}\nlink show ${name}\n`;
  const [{ ifindex }] = JSON.parse(await runTool(['ip', '-json', '-batch', '-'], { input })) as [Link];
  return ifindex;
}
