<?php

declare(strict_types=1);

namespace Girginosvm;

/** Converts between what people have typed into WHMCS, what the API takes, and HTML. */
final class Text
{
    private const TURKISH_LETTERS = [
        'ç' => 'c', 'ğ' => 'g', 'ı' => 'i', 'ö' => 'o', 'ş' => 's', 'ü' => 'u', 'â' => 'a', 'î' => 'i', 'û' => 'u',
        'Ç' => 'c', 'Ğ' => 'g', 'İ' => 'i', 'Ö' => 'o', 'Ş' => 's', 'Ü' => 'u', 'Â' => 'a', 'Î' => 'i', 'Û' => 'u',
        'I' => 'i', // Before PHP 8.2, strtolower follows the locale.
    ];

    /** Returns valid UTF-8 without byte order marks, and without the HTML entities in which WHMCS stores input. */
    public static function plain(mixed $value): string
    {
        $valid = htmlspecialchars_decode(self::html((string) $value), ENT_QUOTES);
        $decoded = html_entity_decode($valid, ENT_QUOTES | ENT_HTML5, 'UTF-8');
        return trim(str_replace(["\u{FEFF}", "\r"], '', $decoded));
    }

    /** Returns plain text as one line of at most 200 characters, which is what the API takes as a reason. */
    public static function line(mixed $value): string
    {
        preg_match('/^.{0,200}/u', preg_replace('/[\p{C}\p{Z}]+/u', ' ', self::plain($value)), $match);
        return trim($match[0]);
    }

    /** Returns a name for a VM, which leaves room for a number. It is empty if the text has no usable character. */
    public static function name(mixed $value): string
    {
        return trim(substr(preg_replace('/[^a-z0-9]+/', '-', self::lower($value)), 0, 50), '-');
    }

    /** Returns plain text in lower case, with Turkish letters replaced by those of ASCII. */
    public static function lower(mixed $value): string
    {
        return strtolower(strtr(self::plain($value), self::TURKISH_LETTERS));
    }

    public static function html(string $text): string
    {
        return htmlspecialchars($text, ENT_QUOTES | ENT_SUBSTITUTE, 'UTF-8');
    }
}
