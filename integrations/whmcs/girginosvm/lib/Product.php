<?php

declare(strict_types=1);

namespace Girginosvm;

/** The module settings of a product, with what the client has chosen in the order. */
final class Product
{
    /** WHMCS stores these by their position, so a new one goes to the end. */
    public const OPTIONS = [
        'Plan' => ['Type' => 'text', 'SimpleMode' => true, 'Loader' => 'girginosvm_PlanNames'],
        'Image' => ['Type' => 'text', 'SimpleMode' => true, 'Loader' => 'girginosvm_ImageNames'],
        'Network' => ['Type' => 'text', 'SimpleMode' => true, 'Default' => ''],
        'Storage pool' => ['Type' => 'text', 'SimpleMode' => true, 'Default' => ''],
        'Keep disks' => ['Type' => 'text', 'SimpleMode' => true, 'Default' => '7', 'Description' => 'days after the end'],
    ];

    /** The configurable options that add to a plan, by their field in the API. */
    private const EXTRAS = [
        'extra_addresses' => 'Extra addresses',
        'extra_disk_gb' => 'Extra disk',
        'extra_traffic_gb' => 'Extra traffic',
        'extra_backups' => 'Extra backups',
    ];

    public function __construct(private readonly array $params)
    {
    }

    public function plan(): string
    {
        return $this->option('Plan');
    }

    /** Returns the fields of the request that creates the VM. */
    public function creation(): array
    {
        $keys = array_map('trim', explode("\n", $this->chosen('customfields', 'ssh keys')));
        if (preg_grep('/PRIVATE KEY-|^PuTTY-User-Key-File/', $keys)) { // It must not get into the module log.
            throw new Problem('private-key', 'the field SSH keys has a private key; replace it with the public one');
        }
        return [
            'plan' => $this->plan(),
            'image' => strtolower($this->chosen('configoptions', 'image')) ?: $this->option('Image'),
            'ssh_keys' => array_values(preg_grep('/^[^#]/', $keys)),
        ] + array_filter(['network' => $this->option('Network'), 'pool' => $this->option('Storage pool')], 'strlen')
            + array_filter($this->order());
    }

    /** Returns the fields of the VM's order, for those configurable options that the product has. */
    public function order(): array
    {
        $options = array_change_key_case($this->params['configoptions'] ?? []);
        $order = [];
        foreach (self::EXTRAS as $field => $name) {
            if (array_key_exists(strtolower($name), $options)) {
                $order[$field] = $this->amount($name, isSize: str_ends_with($field, '_gb'));
            }
        }
        $location = Text::lower($this->chosen('configoptions', 'location'));
        return $location === '' ? $order : $order + ['location' => $location];
    }

    /** Returns the fields of the request that deletes the VM. */
    public function deletion(): array
    {
        if (!preg_match('/^(\d{1,4}) ?(d|days?)?$/', $this->option('Keep disks'), $match)) {
            throw new Problem('settings-invalid', 'the module setting Keep disks must be a number of days');
        }
        $days = (int) $match[1];
        return ['force' => true] + ($days === 0 ? ['purge' => true] : ['purge_after' => "{$days}d"]);
    }

    private function option(string $name): string
    {
        $position = array_search($name, array_keys(self::OPTIONS), true) + 1;
        $value = strtolower(Text::plain($this->params["configoption$position"] ?? ''));
        if ($value !== '') {
            return $value;
        }
        return self::OPTIONS[$name]['Default']
            ?? throw new Problem('settings-invalid', "the product has no $name; choose one in its module settings");
    }

    /** Reads a quantity, or a choice such as "2" or "50 GB". Other text is refused, since it may be something sold. */
    private function amount(string $name, bool $isSize): int
    {
        $text = Text::lower($this->chosen('configoptions', strtolower($name)));
        if ($text === '' || $text === 'none') {
            return 0;
        }
        if (!preg_match($isSize ? '/^(\d{1,8}) ?(?:gi?b|(ti?b))?$/D' : '/^(\d{1,8})$/D', $text, $match)) {
            $expected = $isSize ? 'a whole number of GB or TB' : 'a number';
            throw new Problem('settings-invalid', "the configurable option $name must be $expected, not $text");
        }
        return (int) $match[1] * (empty($match[2]) ? 1 : 1024);
    }

    private function chosen(string $group, string $name): string
    {
        return Text::plain(array_change_key_case($this->params[$group] ?? [])[$name] ?? '');
    }
}
