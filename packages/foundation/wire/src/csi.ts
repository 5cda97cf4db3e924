/**
 * Defines the messages and services of CSI drivers. This is a separate package entry point, because only a node with a
 * CSI driver needs them.
 */
import { csi, pluginregistration as plugin } from '../gen/csi.js';
import { unaryMethod } from './rpc/service.ts';

export { csi } from '../gen/csi.js';

const { v1 } = csi;

/** The methods of the `csi.v1.Node` gRPC service. */
export const csiNodeService = {
  NodeStageVolume: unaryMethod('/csi.v1.Node/NodeStageVolume', v1.NodeStageVolumeRequest, v1.Empty),
  NodeUnstageVolume: unaryMethod('/csi.v1.Node/NodeUnstageVolume', v1.NodeUnstageVolumeRequest, v1.Empty),
  NodePublishVolume: unaryMethod('/csi.v1.Node/NodePublishVolume', v1.NodePublishVolumeRequest, v1.Empty),
  NodeUnpublishVolume: unaryMethod('/csi.v1.Node/NodeUnpublishVolume', v1.NodeUnpublishVolumeRequest, v1.Empty),
  NodeGetVolumeStats: unaryMethod(
    '/csi.v1.Node/NodeGetVolumeStats',
    v1.NodeGetVolumeStatsRequest,
    v1.NodeGetVolumeStatsResponse,
  ),
  NodeExpandVolume: unaryMethod('/csi.v1.Node/NodeExpandVolume', v1.NodeExpandVolumeRequest, v1.Empty),
  NodeGetCapabilities: unaryMethod('/csi.v1.Node/NodeGetCapabilities', v1.Empty, v1.NodeGetCapabilitiesResponse),
  NodeGetInfo: unaryMethod('/csi.v1.Node/NodeGetInfo', v1.Empty, v1.NodeGetInfoResponse),
} as const;

/**
 * The methods of the `pluginregistration.Registration` gRPC service, through which a plugin registers with the kubelet.
 */
export const registrationService = {
  GetInfo: unaryMethod('/pluginregistration.Registration/GetInfo', plugin.InfoRequest, plugin.PluginInfo),
  NotifyRegistrationStatus: unaryMethod(
    '/pluginregistration.Registration/NotifyRegistrationStatus',
    plugin.RegistrationStatus,
    plugin.RegistrationStatusResponse,
  ),
} as const;
