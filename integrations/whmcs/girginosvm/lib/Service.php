<?php

declare(strict_types=1);

namespace Girginosvm;

/**
 * A service of WHMCS and its VM.
 *
 * Only the external ID links them. The cluster keeps that unique, so no repeated or concurrent call creates a second
 * VM, and nothing that a client can type selects one.
 */
final class Service
{
    private readonly string $vmExternalId;
    private readonly string $customerExternalId;
    private readonly Product $product;

    public function __construct(private readonly Api $api, private readonly array $params)
    {
        // An addon comes with the ID of the service that it belongs to, and its end would delete that service's VM.
        if (!empty($params['addonId']) || empty($params['serviceid']) || empty($params['userid'])) {
            throw new Problem('no-service', 'the module needs the service of a client; use a product, not an addon');
        }
        $this->vmExternalId = $api->server->externalId('service', (int) $params['serviceid']);
        $this->customerExternalId = $api->server->externalId('client', (int) $params['userid']);
        $this->product = new Product($params);
    }

    public function vm(): array
    {
        return $this->findVm() ?? throw new Problem(
            'vm-missing',
            "no VM of a customer has the external ID {$this->vmExternalId}; run Create, or give a VM this ID",
        );
    }

    /** Creates the VM unless an earlier call has done so, and waits until it is ready. */
    public function create(): void
    {
        $vm = $this->findVm() ?? $this->createVm();
        $vm = $this->api->waitWhile("/v1/vms/{$vm['id']}", ['building', 'starting']);
        foreach ($vm['operations'] as $operation) {
            if ($operation['kind'] === 'vm.destroy' && $operation['state'] === 'running') {
                throw new Problem('vm-doomed', "VM {$vm['name']} is still being deleted; repeat the command later");
            }
        }
        if ($vm['problem'] !== null) {
            throw Problem::fromDetails($vm['problem']);
        }
        $this->params['model']->serviceProperties->save(['Username' => 'root', 'Dedicated IP' => $vm['addresses'][0] ?? '']);
    }

    /** Returns as soon as the suspension is stored, since the guest has two minutes for shutting down. */
    public function suspend(): void
    {
        $this->api->send('POST', $this->path('suspend'), [], Text::line($this->params['suspendreason'] ?? ''));
    }

    public function unsuspend(): void
    {
        if ($this->api->send('POST', $this->path('unsuspend'), [])['suspended']) {
            throw new Problem(
                'customer-suspended',
                "its customer is suspended, too: girginosvm customer unsuspend external:{$this->customerExternalId}",
            );
        }
    }

    public function terminate(): void
    {
        $customerEnd = new CustomerEnd($this->api);
        if ($vm = $this->findVm()) {
            $this->api->run('DELETE', "/v1/vms/{$vm['id']}", $this->product->deletion());
        }
        $this->params['model']->serviceProperties->save(['Dedicated IP' => '']);
        $customerEnd->afterTermination($this->customerExternalId, (int) $this->params['serviceid']);
    }

    /** Gives the VM the plan of the product, and the options of the order. Its disk grows last, since that is final. */
    public function changePlan(): void
    {
        [$plan, $order, $path] = [$this->product->plan(), $this->product->order(), "/v1/vms/{$this->vm()['id']}"];
        $this->api->runWhenIdle("$path/settings", ['plan' => $plan]);
        if ($order && $this->api->runWhenIdle("$path/order", $order)['repeat']) {
            $this->api->runWhenIdle("$path/order", $order);
        }
        $sizeGb = array_column($this->api->rows('/v1/plans'), 'disk_gb', 'name')[$plan];
        if ($sizeGb > ($vm = $this->vm())['disks'][0]['size_gb']) {
            $this->api->runWhenIdle("$path/disks/resize", ['size_gb' => $sizeGb]);
        }
        if (isset($order['location']) && $this->api->get("$path/order")['outside_location']) {
            throw new Problem(
                'outside-location',
                "all is changed, but the VM does not run in {$order['location']} yet; move it, and repeat the command: "
                . "girginosvm vm migrate {$vm['project']}/{$vm['name']}",
            );
        }
    }

    public function changePassword(): void
    {
        $this->api->run('POST', $this->path('password'), ['password' => $this->password()]);
    }

    public function power(string $verb, array $options = []): void
    {
        $this->api->run('POST', $this->path($verb), $options);
    }

    public function signInLink(): string
    {
        $path = "/v1/customers/external:{$this->customerExternalId}/sign-in-links";
        return $this->api->send('POST', $path, ['vm' => $this->vm()['id']])['url'];
    }

    private function path(string $verb): string
    {
        return "/v1/vms/{$this->vm()['id']}/$verb";
    }

    /** Returns the password unchanged: spaces, and what looks like an HTML entity, may be a part of it. */
    private function password(): string
    {
        return (string) ($this->params['password'] ?? '');
    }

    /** Returns the VM, or null. It refuses one that belongs to another customer than the service does. */
    private function findVm(): ?array
    {
        $vm = $this->api->find('vm', $this->vmExternalId);
        if ($vm !== null && !in_array($vm['project'], $this->findCustomer()['projects'] ?? [], true)) {
            throw new Problem(
                'other-owner',
                "VM {$vm['name']} belongs to another customer; if the service has changed hands, move the VM to a "
                . "project of the customer with the external ID {$this->customerExternalId}: "
                . "girginosvm vm set {$vm['id']} --project PROJECT --external-id {$this->vmExternalId}",
            );
        }
        return $vm;
    }

    private function findCustomer(): ?array
    {
        return $this->api->find('customer', $this->customerExternalId);
    }

    private function createVm(): array
    {
        $body = $this->product->creation() + [
            'project' => $this->project(),
            'external_id' => $this->vmExternalId,
            'password' => $this->password(),
        ];
        $name = Text::name($this->params['domain'] ?? '') ?: 'vm';
        try {
            $this->createOnce('/v1/vms', ['name' => $name] + $body);
        } catch (Problem $problem) {
            if ($problem->kind !== 'name-taken') {
                throw $problem;
            }
            $this->createOnce('/v1/vms', ['name' => "$name-{$this->params['serviceid']}"] + $body);
        }
        return $this->vm();
    }

    /** Returns the project for a new VM. The first order of a client creates its customer. */
    private function project(): string
    {
        $customer = $this->findCustomer() ?? $this->createCustomer();
        if (in_array($customer['name'], $customer['projects'], true)) {
            return $customer['name'];
        }
        return $customer['projects'][0]
            ?? throw new Problem('project-missing', "customer {$customer['name']} has no project; create one");
    }

    private function createCustomer(): array
    {
        $client = $this->params['clientsdetails'];
        $names = [Text::line("{$client['firstname']} {$client['lastname']}"), Text::line($client['companyname'] ?? '')];
        $this->createOnce('/v1/customers', [
            'name' => $this->customerExternalId,
            'external_id' => $this->customerExternalId,
            'email' => Text::plain($client['email']),
            'notes' => implode(', ', array_filter($names)),
        ]);
        return $this->findCustomer();
    }

    /** Creates an object, unless a concurrent call was faster. */
    private function createOnce(string $path, array $body): void
    {
        try {
            $this->api->send('POST', $path, $body);
        } catch (Problem $problem) {
            if ($problem->kind !== 'external-id-taken') {
                throw $problem;
            }
        }
    }
}
