<?php

declare(strict_types=1);

namespace Girginosvm;

use WHMCS\Database\Capsule;

/**
 * Deletes the customers of former clients with all their data, if GIRGINOSVM_END_CUSTOMERS asks for it.
 *
 * The database of WHMCS has to say that the client has left. That it knows nothing about a client is not enough, since
 * it may have been restored from a backup.
 */
final class CustomerEnd
{
    private const AFTER_LAST_SERVICE = 'after-last-service';
    private const WHEN_CLOSED = 'when-closed';
    private const ENDED_STATUSES = ['Terminated', 'Cancelled', 'Fraud'];

    private readonly array $occasions;

    public function __construct(private readonly Api $api)
    {
        $setting = defined('GIRGINOSVM_END_CUSTOMERS') ? (string) GIRGINOSVM_END_CUSTOMERS : '';
        $this->occasions = preg_split('/[\s,]+/', $setting, -1, PREG_SPLIT_NO_EMPTY);
        if (array_diff($this->occasions, [self::AFTER_LAST_SERVICE, self::WHEN_CLOSED])) {
            $choices = self::AFTER_LAST_SERVICE . ', ' . self::WHEN_CLOSED;
            throw new Problem('settings-invalid', "GIRGINOSVM_END_CUSTOMERS must be $choices, or both with a comma");
        }
    }

    /** Ends each customer that is due. */
    public function endAll(): void
    {
        foreach ($this->occasions ? $this->api->rows('/v1/customers') : [] as $customer) {
            $this->endIfDue($customer);
        }
    }

    /** Ends the customer if this was its last service. WHMCS marks that as terminated only afterwards. */
    public function afterTermination(string $customerExternalId, int $serviceId): void
    {
        if ($this->occasions && $customer = $this->api->find('customer', $customerExternalId)) {
            $this->endIfDue($customer, $serviceId);
        }
    }

    private function endIfDue(array $customer, int $terminatedId = 0): void
    {
        $client = $this->api->server->numberIn('client', $customer['external_id']);
        if ($client === null || !$this->haveAllServicesEnded($client, $terminatedId)) {
            return;
        }
        $path = "/v1/customers/{$customer['id']}/end";
        $rest = $this->api->get($path, ['fresh' => 1]);
        $isClosed = in_array(self::WHEN_CLOSED, $this->occasions, true)
            && Capsule::table('tblclients')->where('id', $client)->value('status') === 'Closed';
        // With self-service, a customer needs no service. Retained disks stay for as long as their product has promised.
        $hasLeft = in_array(self::AFTER_LAST_SERVICE, $this->occasions, true)
            && !$customer['self_service'] && $rest['vm_count'] === 0 && $rest['retained_disks'] === 0;
        if (($isClosed || $hasLeft) && !$rest['is_ending']) {
            $this->api->send('POST', $path, []);
        }
    }

    /** Returns whether a client has had a service of this module, and has none that is ordered or in use. */
    private function haveAllServicesEnded(int $client, int $terminatedId): bool
    {
        $hasHadOne = false;
        foreach (Capsule::table('tblhosting')->where('userid', $client)->get() as $service) {
            if (Capsule::table('tblproducts')->where('id', $service->packageid)->value('servertype') !== 'girginosvm') {
                continue;
            }
            if ((int) $service->id !== $terminatedId && !in_array($service->domainstatus, self::ENDED_STATUSES, true)) {
                return false;
            }
            $hasHadOne = true;
        }
        return $hasHadOne;
    }
}
