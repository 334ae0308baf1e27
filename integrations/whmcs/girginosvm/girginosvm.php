<?php

/** The functions that WHMCS calls in the provisioning module for girginosvm. */

declare(strict_types=1);

use Girginosvm\{Call, ClientArea, CustomerEnd, Problem, Product, Usage};

defined('WHMCS') || exit('This file is a module of WHMCS.');

require_once __DIR__ . '/lib/Api.php';
require_once __DIR__ . '/lib/Call.php';
require_once __DIR__ . '/lib/ClientArea.php';
require_once __DIR__ . '/lib/CustomerEnd.php';
require_once __DIR__ . '/lib/Problem.php';
require_once __DIR__ . '/lib/Product.php';
require_once __DIR__ . '/lib/Server.php';
require_once __DIR__ . '/lib/Service.php';
require_once __DIR__ . '/lib/Text.php';
require_once __DIR__ . '/lib/Usage.php';

function girginosvm_MetaData(): array
{
    return [
        'DisplayName' => 'girginosvm',
        'APIVersion' => '1.1',
        'RequiresServer' => true,
        'DefaultSSLPort' => '1996',
        'DefaultNonSSLPort' => '1996', // TLS is used in any case.
        'ServiceSingleSignOnLabel' => 'Open the portal',
    ];
}

function girginosvm_ConfigOptions(): array
{
    return Product::OPTIONS;
}

function girginosvm_PlanNames(array $params): array
{
    return array_column((new Call('list plans', $params))->api()->rows('/v1/plans'), 'name', 'name');
}

function girginosvm_ImageNames(array $params): array
{
    return array_column((new Call('list images', $params))->api()->rows('/v1/images'), 'name', 'name');
}

function girginosvm_TestConnection(array $params): array
{
    $result = Call::command('test connection', $params, function (Call $call): void {
        $role = $call->api()->get('/v1/auth/whoami')['role'];
        if ($role !== 'billing') {
            $hint = 'girginosvm token create whmcs --role billing';
            throw new Problem('wrong-role', "the token has the role $role, and should have the role billing: $hint");
        }
    });
    return $result === 'success' ? ['success' => true, 'error' => ''] : ['success' => false, 'error' => $result];
}

function girginosvm_CreateAccount(array $params): string
{
    return Call::command('create', $params, fn (Call $call) => $call->service()->create());
}

function girginosvm_SuspendAccount(array $params): string
{
    return Call::command('suspend', $params, fn (Call $call) => $call->service()->suspend());
}

function girginosvm_UnsuspendAccount(array $params): string
{
    return Call::command('unsuspend', $params, fn (Call $call) => $call->service()->unsuspend());
}

function girginosvm_TerminateAccount(array $params): string
{
    return Call::command('terminate', $params, fn (Call $call) => $call->service()->terminate());
}

function girginosvm_ChangePackage(array $params): string
{
    return Call::command('change plan', $params, fn (Call $call) => $call->service()->changePlan());
}

function girginosvm_UsageUpdate(array $params): string
{
    return Call::command('usage', $params, function (Call $call) use ($params): void {
        Usage::update($call->api(), (int) $params['serverid']);
        (new CustomerEnd($call->api()))->endAll();
    });
}

function girginosvm_ChangePassword(array $params): string
{
    $work = fn (Call $call) => $call->service()->changePassword();
    return Call::command('change password', $params, $work, isForClients: true);
}

function girginosvm_Start(array $params): string
{
    $work = fn (Call $call) => $call->service()->power('start');
    return Call::command('start', $params, $work, isForClients: true);
}

function girginosvm_Shutdown(array $params): string
{
    $work = fn (Call $call) => $call->service()->power('stop');
    return Call::command('shut down', $params, $work, isForClients: true);
}

function girginosvm_Reboot(array $params): string
{
    $work = fn (Call $call) => $call->service()->power('reboot');
    return Call::command('reboot', $params, $work, isForClients: true);
}

function girginosvm_PowerOff(array $params): string
{
    $work = fn (Call $call) => $call->service()->power('stop', ['force' => true]);
    return Call::command('power off', $params, $work, isForClients: true);
}

function girginosvm_AdminCustomButtonArray(): array
{
    return (new ClientArea([]))->buttons();
}

function girginosvm_ClientAreaCustomButtonArray(array $params = []): array
{
    return (new ClientArea($params))->buttons();
}

function girginosvm_ServiceSingleSignOn(array $params): array
{
    $call = new Call('sign in', $params);
    try {
        return ['success' => true, 'redirectTo' => $call->service()->signInLink()];
    } catch (Throwable $error) {
        return ['success' => false, 'errorMsg' => $call->report($error, isForClients: true)];
    }
}

function girginosvm_ClientArea(array $params): string
{
    $call = new Call('client area', $params);
    try {
        return (new ClientArea($params))->overview($call->service(timeoutSeconds: 10)->vm());
    } catch (Throwable $error) {
        return '<div class="alert alert-warning">' . $call->report($error, isForClients: true) . '</div>';
    }
}
