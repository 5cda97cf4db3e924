/**
 * The messages and services of the CRI, and containerd's event stream. A separate entry point, because only the
 * containerd runtime needs them.
 */
import { containerd, runtime } from '../gen/cri.js';
import { serverStream, unary } from './rpc/service.ts';

export { containerd, runtime } from '../gen/cri.js';

const cri = runtime.v1;
const events = containerd.services.events.v1;

/** `runtime.v1.RuntimeService` */
export const runtimeService = {
  Version: unary('/runtime.v1.RuntimeService/Version', cri.VersionRequest, cri.VersionResponse),
  Status: unary('/runtime.v1.RuntimeService/Status', cri.StatusRequest, cri.StatusResponse),
  UpdateRuntimeConfig: unary(
    '/runtime.v1.RuntimeService/UpdateRuntimeConfig',
    cri.UpdateRuntimeConfigRequest,
    cri.UpdateRuntimeConfigResponse,
  ),
  RunPodSandbox: unary('/runtime.v1.RuntimeService/RunPodSandbox', cri.RunPodSandboxRequest, cri.RunPodSandboxResponse),
  StopPodSandbox: unary(
    '/runtime.v1.RuntimeService/StopPodSandbox',
    cri.StopPodSandboxRequest,
    cri.StopPodSandboxResponse,
  ),
  RemovePodSandbox: unary(
    '/runtime.v1.RuntimeService/RemovePodSandbox',
    cri.RemovePodSandboxRequest,
    cri.RemovePodSandboxResponse,
  ),
  PodSandboxStatus: unary(
    '/runtime.v1.RuntimeService/PodSandboxStatus',
    cri.PodSandboxStatusRequest,
    cri.PodSandboxStatusResponse,
  ),
  ListPodSandbox: unary(
    '/runtime.v1.RuntimeService/ListPodSandbox',
    cri.ListPodSandboxRequest,
    cri.ListPodSandboxResponse,
  ),
  CreateContainer: unary(
    '/runtime.v1.RuntimeService/CreateContainer',
    cri.CreateContainerRequest,
    cri.CreateContainerResponse,
  ),
  StartContainer: unary(
    '/runtime.v1.RuntimeService/StartContainer',
    cri.StartContainerRequest,
    cri.StartContainerResponse,
  ),
  StopContainer: unary('/runtime.v1.RuntimeService/StopContainer', cri.StopContainerRequest, cri.StopContainerResponse),
  RemoveContainer: unary(
    '/runtime.v1.RuntimeService/RemoveContainer',
    cri.RemoveContainerRequest,
    cri.RemoveContainerResponse,
  ),
  ListContainers: unary(
    '/runtime.v1.RuntimeService/ListContainers',
    cri.ListContainersRequest,
    cri.ListContainersResponse,
  ),
  ContainerStatus: unary(
    '/runtime.v1.RuntimeService/ContainerStatus',
    cri.ContainerStatusRequest,
    cri.ContainerStatusResponse,
  ),
  UpdateContainerResources: unary(
    '/runtime.v1.RuntimeService/UpdateContainerResources',
    cri.UpdateContainerResourcesRequest,
    cri.UpdateContainerResourcesResponse,
  ),
  ReopenContainerLog: unary(
    '/runtime.v1.RuntimeService/ReopenContainerLog',
    cri.ReopenContainerLogRequest,
    cri.ReopenContainerLogResponse,
  ),
  ExecSync: unary('/runtime.v1.RuntimeService/ExecSync', cri.ExecSyncRequest, cri.ExecSyncResponse),
  Exec: unary('/runtime.v1.RuntimeService/Exec', cri.ExecRequest, cri.ExecResponse),
  Attach: unary('/runtime.v1.RuntimeService/Attach', cri.AttachRequest, cri.AttachResponse),
  PortForward: unary('/runtime.v1.RuntimeService/PortForward', cri.PortForwardRequest, cri.PortForwardResponse),
  ListContainerStats: unary(
    '/runtime.v1.RuntimeService/ListContainerStats',
    cri.ListContainerStatsRequest,
    cri.ListContainerStatsResponse,
  ),
} as const;

/** `runtime.v1.ImageService` */
export const imageService = {
  ListImages: unary('/runtime.v1.ImageService/ListImages', cri.ListImagesRequest, cri.ListImagesResponse),
  ImageStatus: unary('/runtime.v1.ImageService/ImageStatus', cri.ImageStatusRequest, cri.ImageStatusResponse),
  PullImage: unary('/runtime.v1.ImageService/PullImage', cri.PullImageRequest, cri.PullImageResponse),
  RemoveImage: unary('/runtime.v1.ImageService/RemoveImage', cri.RemoveImageRequest, cri.RemoveImageResponse),
  ImageFsInfo: unary('/runtime.v1.ImageService/ImageFsInfo', cri.ImageFsInfoRequest, cri.ImageFsInfoResponse),
} as const;

/** `containerd.services.events.v1.Events` */
export const containerdEventsService = {
  Subscribe: serverStream('/containerd.services.events.v1.Events/Subscribe', events.SubscribeRequest, events.Envelope),
} as const;
