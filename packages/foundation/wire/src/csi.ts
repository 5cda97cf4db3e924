/** The messages and services of CSI drivers. A separate entry point, because only a node with a driver needs them. */
import { csi, pluginregistration as plugin } from '../gen/csi.js';
import { unary } from './rpc/service.ts';

export { csi } from '../gen/csi.js';

const { v1 } = csi;

/** `csi.v1.Node` */
export const csiNodeService = {
  NodeStageVolume: unary('/csi.v1.Node/NodeStageVolume', v1.NodeStageVolumeRequest, v1.Empty),
  NodeUnstageVolume: unary('/csi.v1.Node/NodeUnstageVolume', v1.NodeUnstageVolumeRequest, v1.Empty),
  NodePublishVolume: unary('/csi.v1.Node/NodePublishVolume', v1.NodePublishVolumeRequest, v1.Empty),
  NodeUnpublishVolume: unary('/csi.v1.Node/NodeUnpublishVolume', v1.NodeUnpublishVolumeRequest, v1.Empty),
  NodeGetVolumeStats: unary(
    '/csi.v1.Node/NodeGetVolumeStats',
    v1.NodeGetVolumeStatsRequest,
    v1.NodeGetVolumeStatsResponse,
  ),
  NodeExpandVolume: unary('/csi.v1.Node/NodeExpandVolume', v1.NodeExpandVolumeRequest, v1.Empty),
  NodeGetCapabilities: unary('/csi.v1.Node/NodeGetCapabilities', v1.Empty, v1.NodeGetCapabilitiesResponse),
  NodeGetInfo: unary('/csi.v1.Node/NodeGetInfo', v1.Empty, v1.NodeGetInfoResponse),
} as const;

/** `pluginregistration.Registration` */
export const registrationService = {
  GetInfo: unary('/pluginregistration.Registration/GetInfo', plugin.InfoRequest, plugin.PluginInfo),
  NotifyRegistrationStatus: unary(
    '/pluginregistration.Registration/NotifyRegistrationStatus',
    plugin.RegistrationStatus,
    plugin.RegistrationStatusResponse,
  ),
} as const;
