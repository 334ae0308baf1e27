<?php

declare(strict_types=1);

namespace Girginosvm;

use WHMCS\Database\Capsule;

/** Writes the disk size of each VM, and the traffic of its month, to its service. WHMCS counts megabytes. */
final class Usage
{
    private const MIB = 1024 * 1024;

    public static function update(Api $api, int $serverId): void
    {
        $customers = array_column($api->rows('/v1/customers'), 'external_id', 'name');
        foreach ($api->rows('/v1/vms') as $vm) {
            $service = $api->server->numberIn('service', $vm['external_id']);
            $client = $api->server->numberIn('client', $customers[$vm['customer']] ?? '');
            $traffic = $service && $client ? self::traffic($api, $vm['id']) : null;
            if ($traffic === null) {
                continue;
            }
            Capsule::table('tblhosting')
                ->where('id', $service)
                ->where('userid', $client)
                ->where('server', $serverId)
                ->update([
                    'diskusage' => $vm['disk_gb'] * 1024,
                    'disklimit' => $vm['disk_gb'] * 1024,
                    'bwusage' => intdiv($traffic[$traffic['volume_bytes'] ? 'counted_bytes' : 'sent_bytes'], self::MIB),
                    'bwlimit' => intdiv($traffic['volume_bytes'] ?? 0, self::MIB),
                    'lastupdate' => date('Y-m-d H:i:s'),
                ]);
        }
    }

    /** Returns null for a VM that was deleted after it had been listed. */
    private static function traffic(Api $api, string $vm): ?array
    {
        try {
            return $api->get("/v1/vms/$vm/traffic");
        } catch (Problem $problem) {
            return $problem->kind === 'vm-missing' ? null : throw $problem;
        }
    }
}
