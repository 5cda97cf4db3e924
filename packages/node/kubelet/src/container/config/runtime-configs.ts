/**
 * Generates the CRI configs of sandboxes and containers by combining a pod's spec with the state of the node. It
 * resolves environment variables through the API server, and writes the files that the kubelet mounts into every
 * container.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { type Container, type Pod } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import {
  type ContainerConfig,
  type Image,
  type NodeRuntime,
  type PodSandboxConfig,
  type RuntimeService,
  recursiveReadOnlyField,
} from '@flotilla/cri';
import { applyEdits } from '../../devices/container-edits.ts';
import type { DeviceManager } from '../../devices/device-manager.ts';
import type { NodeDescription } from '../../node/node-description.ts';
import { readConfigObject } from '../../pod/config-objects.ts';
import { podIdentityOf, podLogDirectory, podUidLabel } from '../../pod/pod-identity.ts';
import { type SandboxView, sandboxView } from '../../pod/pod-view.ts';
import { terminationMount } from '../../pod/termination-message.ts';
import { claimUserRange } from '../../pod/user-ranges.ts';
import { prepareMountPoints } from '../../volume/mounts.ts';
import type { VolumePaths } from '../../volume/pod-volumes.ts';
import { type DockerOptionsContext, type Replicas, imageHooks, networkHooks, runHooks } from '../../docker/hooks.ts';
import { describeUserFiles, mayKeepIds } from '../../volume/user-files.ts';
import { type ContainerInput, containerConfig, sandboxConfig } from './container-config.ts';
import type { NodeDns } from './dns-config.ts';
import { containerEnvironment } from './environment.ts';
import { hostsMount, podNames, type PodNames, sharedHostsMount, updateHostsFile } from './host-names.ts';
import { withoutSecrets } from '../../pod/secret-references.ts';
import { checkNonRoot } from './security-context.ts';
import type { ServiceCache } from './service-variables.ts';

export interface RuntimeConfigs {
  /**
   * Returns the CRI config of a pod's sandbox.
   * @throws OperatingError `SANDBOX_CONFIG`
   */
  forSandbox(pod: Pod, attempt: number): PodSandboxConfig;
  /**
   * Returns the CRI config of a container, and writes the files that the container mounts.
   * @throws OperatingError `CONTAINER_CONFIG`, `NETWORK_OWNER_ABSENT`, `REPLICA_IN_USE`
   */
  forContainer(request: ContainerConfigRequest, signal: AbortSignal): Promise<ContainerConfig>;
  /** Rewrites /etc/hosts in the pods that get additional entries from this Service (`DockerOptions.hostsFrom`). */
  updateHosts(service: { readonly namespace: string; readonly name: string }): Promise<void>;
}

export interface RuntimeConfigsOptions extends DockerOptionsContext {
  readonly client: ApiClient;
  readonly runtime: RuntimeService;
  readonly services: ServiceCache;
  readonly node: NodeDescription;
  readonly dns: NodeDns | undefined;
  readonly devices: Pick<DeviceManager, 'prepare'>;
  readonly podsDirectory: string;
  readonly logsDirectory: string;
  readonly seccompDefault: boolean;
  readonly replicas: Pick<Replicas, 'acquire'>;
  readonly plainProcesses: NodeRuntime['plainProcesses'];
  readonly nodeRuntime: Pick<NodeRuntime, 'ownUser' | 'rejects'>;
  /** The directory that records which uid and gid ranges are allocated to pods with `hostUsers: false`. */
  readonly userRangesDirectory: string;
  /** The directory that contains the volumes of the built-in provisioner. */
  readonly provisionedDirectory: string | undefined;
}

/** Identifies one attempt to start a container. */
export interface ContainerStart {
  readonly container: Container;
  readonly attempt: number;
  /** How often the pod has restarted all its containers. Default: 0. */
  readonly round?: number;
  /** ID of the container whose PID namespace an ephemeral container joins. */
  readonly targetId?: string;
}

interface ContainerConfigRequest extends ContainerStart {
  readonly pod: Pod;
  readonly sandbox: SandboxView;
  readonly sandboxConfig: PodSandboxConfig;
  readonly volumes: VolumePaths;
  /** Maps the name of each image volume to the ID of its image. */
  readonly volumeImages: ReadonlyMap<string, string>;
  readonly imageRef: string;
  readonly image?: Image | undefined;
}

/** The address to which /etc/hosts maps the hostname of a container that has only a loopback interface. */
const loopbackHostAddress = '127.0.1.1';

export function createRuntimeConfigs(options: RuntimeConfigsOptions): RuntimeConfigs {
  const { client, services, node, dns, podsDirectory, logsDirectory, seccompDefault, plainProcesses } = options;
  const { ownUser, rejects } = options.nodeRuntime;
  const hasRecursiveReadOnly = !rejects.includes(recursiveReadOnlyField);
  const { userRangesDirectory: claimsDirectory, provisionedDirectory } = options;
  const namesOf = (pod: Pod): PodNames =>
    podNames(pod, { nodeHostname: node.hostname, clusterDomain: dns?.clusterDomain ?? 'cluster.local' });
  const hostsFileOf = (pod: Pod, addresses: readonly string[]) => {
    const { aliases } = namesOf(pod);
    return { podsDirectory, pod, addresses, aliases, nodeAddress: node.hostAddresses[0], services: services.list() };
  };

  /** Builds the container's config, with variables expanded, and creates the directories that its mounts need. */
  const prepare = (input: ContainerInput, image: Image | undefined): ContainerConfig => {
    try {
      const config = containerConfig(input);
      const mounts = imageHooks.withoutStaleImageVolumes(input.pod, config.mounts, image);
      if (!plainProcesses) prepareMountPoints(mounts, input);
      return { ...config, mounts };
    } catch (error) {
      throw withoutSecrets(error, input.container);
    }
  };

  return {
    forSandbox(pod, attempt) {
      const podDirectory = join(podsDirectory, podIdentityOf(pod).uid);
      // Create the pod's directory before its logs, because the kubelet recognizes logs as its own by the existence of
      // that directory.
      mkdirSync(podDirectory, { recursive: true });
      const logDirectory = podLogDirectory(logsDirectory, pod);
      const users = pod.spec.hostUsers === false ? claimUserRange({ claimsDirectory, podDirectory }) : undefined;
      const config = sandboxConfig({ pod, attempt, hostname: namesOf(pod).hostname, logDirectory, dns, users });
      return ownUser !== undefined && mayKeepIds(pod, ownUser) ? { ...config, may_keep_ids: true } : config;
    },
    async forContainer(request, signal) {
      const { pod, container, attempt, round, targetId, sandbox, volumes, volumeImages, imageRef, image } = request;
      checkNonRoot(pod, container, { image, defaultUser: plainProcesses?.user ?? 0 });
      const ownVariables = await containerEnvironment(container, {
        pod,
        placement: { ...node, podAddresses: sandbox.addresses },
        volumes,
        services: await services.listSynced(),
        read: (name) => readConfigObject(client, name, signal),
      });
      const edits = await options.devices.prepare(pod, container, signal);
      const variables = new Map([...Object.entries(edits.variables), ...ownVariables]);
      const { network, owner } = (await networkHooks.findOtherNetwork(pod, options)) ?? {};
      if (network && plainProcesses)
        throw new OperatingError(
          'CONTAINER_CONFIG',
          "the process runtime cannot give a container any network other than the host's",
        );
      const hosts = owner
        ? sharedHostsMount(container, { podsDirectory, pod: owner })
        : hostsMount(container, hostsFileOf(pod, network ? [loopbackHostAddress] : sandbox.addresses));
      const ownMounts = [terminationMount(podsDirectory, container, { pod, attempt }), ...hosts];
      const ofPod = request.sandboxConfig.linux?.security_context?.namespace_options;
      const namespaces = targetId === undefined ? undefined : { ...ofPod, pid: 'TARGET' as const, target_id: targetId };
      const input = {
        pod,
        container,
        attempt,
        round,
        imageRef,
        variables,
        volumes,
        volumeImages,
        ownMounts,
        namespaces,
        hasRecursiveReadOnly,
      };
      const imageProbes = imageHooks.probesFromImageHealthcheck(pod, container, image);
      const config = prepare({ ...input, imageProbes, machineMemoryBytes: node.memoryBytes, seccompDefault }, image);
      const run = {
        imageId: image?.id,
        ...(config.log_path !== '' && { logPath: join(request.sandboxConfig.log_directory, config.log_path) }),
      };
      const keptLayer = imageHooks.keepsLayer(pod, container)
        ? await options.replicas.acquire(pod, run, signal)
        : undefined;
      return {
        ...(await runHooks.withProcessOptions(applyEdits(config, edits), { pod, container, signal }, options)),
        ...(network && { network }),
        ...(keptLayer !== undefined && { kept_layer: keptLayer }),
        ...(ownUser !== undefined && {
          user_files: describeUserFiles(pod, container, { volumes, provisionedDirectory }),
        }),
      };
    },
    async updateHosts({ namespace, name }) {
      for (const pod of options.listPods().filter(({ metadata }) => metadata.namespace === namespace)) {
        if (networkHooks.hostsSource(pod) !== name) continue;
        const addresses = await readAddresses(options.runtime, pod);
        if (addresses) updateHostsFile(hostsFileOf(pod, addresses));
      }
    },
  };
}

/** Returns the addresses of the pod's sandbox, which its status may not have yet; undefined if it has no sandbox. */
async function readAddresses(runtime: RuntimeService, pod: Pod): Promise<readonly string[] | undefined> {
  const filter = { state: 'SANDBOX_READY', label_selector: { [podUidLabel]: podIdentityOf(pod).uid } } as const;
  const [sandbox] = (await runtime.listPodSandbox({ filter })).items;
  return sandbox && sandboxView((await runtime.podSandboxStatus({ pod_sandbox_id: sandbox.id })).status).addresses;
}
