/**
 * Defines the messages and services of the CRI and of containerd's event stream. This is a separate package entry
 * point, because only the containerd runtime needs them.
 */
import { containerd, runtime } from '../gen/cri.js';
import { serverStream, unaryMethod } from './rpc/service.ts';

export { containerd, runtime } from '../gen/cri.js';

const cri = runtime.v1;
const events = containerd.services.events.v1;

/** The methods of the CRI's `runtime.v1.RuntimeService` gRPC service. */
export const runtimeService = {
  Version: unaryMethod('/runtime.v1.RuntimeService/Version', cri.VersionRequest, cri.VersionResponse),
  Status: unaryMethod('/runtime.v1.RuntimeService/Status', cri.StatusRequest, cri.StatusResponse),
  UpdateRuntimeConfig: unaryMethod(
    '/runtime.v1.RuntimeService/UpdateRuntimeConfig',
    cri.UpdateRuntimeConfigRequest,
    cri.UpdateRuntimeConfigResponse,
  ),
  RunPodSandbox: unaryMethod(
    '/runtime.v1.RuntimeService/RunPodSandbox',
    cri.RunPodSandboxRequest,
    cri.RunPodSandboxResponse,
  ),
  StopPodSandbox: unaryMethod(
    '/runtime.v1.RuntimeService/StopPodSandbox',
    cri.StopPodSandboxRequest,
    cri.StopPodSandboxResponse,
  ),
  RemovePodSandbox: unaryMethod(
    '/runtime.v1.RuntimeService/RemovePodSandbox',
    cri.RemovePodSandboxRequest,
    cri.RemovePodSandboxResponse,
  ),
  PodSandboxStatus: unaryMethod(
    '/runtime.v1.RuntimeService/PodSandboxStatus',
    cri.PodSandboxStatusRequest,
    cri.PodSandboxStatusResponse,
  ),
  ListPodSandbox: unaryMethod(
    '/runtime.v1.RuntimeService/ListPodSandbox',
    cri.ListPodSandboxRequest,
    cri.ListPodSandboxResponse,
  ),
  CreateContainer: unaryMethod(
    '/runtime.v1.RuntimeService/CreateContainer',
    cri.CreateContainerRequest,
    cri.CreateContainerResponse,
  ),
  StartContainer: unaryMethod(
    '/runtime.v1.RuntimeService/StartContainer',
    cri.StartContainerRequest,
    cri.StartContainerResponse,
  ),
  StopContainer: unaryMethod(
    '/runtime.v1.RuntimeService/StopContainer',
    cri.StopContainerRequest,
    cri.StopContainerResponse,
  ),
  RemoveContainer: unaryMethod(
    '/runtime.v1.RuntimeService/RemoveContainer',
    cri.RemoveContainerRequest,
    cri.RemoveContainerResponse,
  ),
  ListContainers: unaryMethod(
    '/runtime.v1.RuntimeService/ListContainers',
    cri.ListContainersRequest,
    cri.ListContainersResponse,
  ),
  ContainerStatus: unaryMethod(
    '/runtime.v1.RuntimeService/ContainerStatus',
    cri.ContainerStatusRequest,
    cri.ContainerStatusResponse,
  ),
  UpdateContainerResources: unaryMethod(
    '/runtime.v1.RuntimeService/UpdateContainerResources',
    cri.UpdateContainerResourcesRequest,
    cri.UpdateContainerResourcesResponse,
  ),
  ReopenContainerLog: unaryMethod(
    '/runtime.v1.RuntimeService/ReopenContainerLog',
    cri.ReopenContainerLogRequest,
    cri.ReopenContainerLogResponse,
  ),
  ExecSync: unaryMethod('/runtime.v1.RuntimeService/ExecSync', cri.ExecSyncRequest, cri.ExecSyncResponse),
  Exec: unaryMethod('/runtime.v1.RuntimeService/Exec', cri.ExecRequest, cri.ExecResponse),
  Attach: unaryMethod('/runtime.v1.RuntimeService/Attach', cri.AttachRequest, cri.AttachResponse),
  PortForward: unaryMethod('/runtime.v1.RuntimeService/PortForward', cri.PortForwardRequest, cri.PortForwardResponse),
  ListContainerStats: unaryMethod(
    '/runtime.v1.RuntimeService/ListContainerStats',
    cri.ListContainerStatsRequest,
    cri.ListContainerStatsResponse,
  ),
} as const;

/** The methods of the CRI's `runtime.v1.ImageService` gRPC service. */
export const imageService = {
  ListImages: unaryMethod('/runtime.v1.ImageService/ListImages', cri.ListImagesRequest, cri.ListImagesResponse),
  ImageStatus: unaryMethod('/runtime.v1.ImageService/ImageStatus', cri.ImageStatusRequest, cri.ImageStatusResponse),
  PullImage: unaryMethod('/runtime.v1.ImageService/PullImage', cri.PullImageRequest, cri.PullImageResponse),
  RemoveImage: unaryMethod('/runtime.v1.ImageService/RemoveImage', cri.RemoveImageRequest, cri.RemoveImageResponse),
  ImageFsInfo: unaryMethod('/runtime.v1.ImageService/ImageFsInfo', cri.ImageFsInfoRequest, cri.ImageFsInfoResponse),
} as const;

/** The methods of containerd's `containerd.services.events.v1.Events` gRPC service. */
export const containerdEventsService = {
  Subscribe: serverStream('/containerd.services.events.v1.Events/Subscribe', events.SubscribeRequest, events.Envelope),
} as const;
