<?php

/**
 * Stands in for WHMCS, which is not free: it calls one function of the module, as described by JSON on standard input.
 * It prints the result, the module log, and what the module has stored. It hides nothing in the log.
 */

namespace WHMCS\Database {
    final class Capsule
    {
        private array $conditions = [];

        private function __construct(private string $table)
        {
        }

        public static function table(string $name): self
        {
            return new self($name);
        }

        public function where(string $column, mixed $value): self
        {
            $this->conditions[$column] = $value;
            return $this;
        }

        public function get(): \ArrayIterator
        {
            $matches = fn (array $row) => array_intersect_key($row, $this->conditions) == $this->conditions;
            $rows = array_filter($GLOBALS['input']['tables'][$this->table] ?? [], $matches);
            return new \ArrayIterator(array_map(fn (array $row) => (object) $row, $rows));
        }

        public function value(string $column): mixed
        {
            return $this->get()->current()?->$column;
        }

        public function update(array $values): void
        {
            $GLOBALS['output']['updates'][] = [$this->table, $this->conditions, $values];
        }
    }
}

namespace {
    function logModuleCall($module, $action, $request, $response, $processed, $secrets): void
    {
        $GLOBALS['output']['log'] .= print_r([$module, $action, $request, $response, $processed], true);
    }

    final class ServiceProperties
    {
        public function save(array $values): void
        {
            $GLOBALS['output']['saved'] = $values;
        }
    }

    $input = json_decode(stream_get_contents(STDIN), true);
    $output = ['log' => '', 'saved' => null, 'updates' => []];
    foreach (['WHMCS' => true] + $input['constants'] as $name => $value) {
        define($name, $value);
    }
    require __DIR__ . '/../../integrations/whmcs/girginosvm/girginosvm.php';
    $model = (object) ['serviceProperties' => new ServiceProperties()];
    $output['result'] = "girginosvm_{$input['function']}"($input['params'] + ['model' => $model]);
    echo json_encode($output, JSON_THROW_ON_ERROR);
}
