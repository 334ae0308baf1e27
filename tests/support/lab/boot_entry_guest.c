/* An EFI program that behaves like an installed system, which only its boot entry can start.
 *
 * Started as \EFI\BOOT\BOOTX64.EFI, it is the installer: it adds a boot entry for its copy in \EFI\guest, deletes
 * itself, and resets the VM. Started by that entry, it counts its boots in a UEFI variable and prints the number.
 * Tables of the firmware are arrays of pointers here, with the positions of the UEFI specification. */

typedef unsigned long Word;
typedef unsigned short Char;
typedef Word __attribute__((ms_abi)) (*Function)(Word, Word, Word, Word, Word);
#define CALL(table, index, a, b, c, d, e) \
    ((Function)((Word *)(table))[index])((Word)(a), (Word)(b), (Word)(c), (Word)(d), (Word)(e))

enum { CONSOLE = 8, RUNTIME = 11, BOOT = 12 };                   /* system table */
enum { GET_VARIABLE = 9, SET_VARIABLE = 11, RESET = 13 };        /* runtime services */
enum { HANDLE_PROTOCOL = 19, SET_WATCHDOG = 32 };                /* boot services */
enum { PRINT = 1, DEVICE = 3, OPEN = 1, DELETE = 3 };            /* console, loaded image, files */
enum { ENTRY = 0x99, PERSISTENT = 7, READ_WRITE = 3 };

typedef struct { unsigned a; unsigned short b, c; unsigned char d[8]; } Guid;
static const Guid GLOBAL = {0x8be4df61, 0x93ca, 0x11d2, {0xaa, 0x0d, 0x00, 0xe0, 0x98, 0x03, 0x2b, 0x8c}};
static const Guid IMAGE = {0x5b1b31a1, 0x9562, 0x11d2, {0x8e, 0x3f, 0x00, 0xa0, 0xc9, 0x69, 0x72, 0x3b}};
static const Guid FILES = {0x964e5b22, 0x6459, 0x11d2, {0x8e, 0x39, 0x00, 0xa0, 0xc9, 0x69, 0x72, 0x3b}};
static const Guid OURS = {0x67697267, 0x696e, 0x6f73, {1, 2, 3, 4, 5, 6, 7, 8}};

/* Active, "guest", the first partition of the disk whose MBR has the signature 1, the file, the end. */
static const struct __attribute__((packed)) {
    unsigned attributes; Char path_size, title[6];
    Char disk_node[2]; unsigned partition; Word start, size, signature[2]; char is_mbr[2];
    Char file_node[2], file[22], end_node[2];
} OPTION = {1, 42 + 48 + 4, u"guest", {0x104, 42}, 1, 2048, 0, {1, 0}, {1, 1},
            {0x404, 48}, u"\\EFI\\guest\\loader.efi", {0xff7f, 4}};

/* The firmware loads only programs that have a table of relocations. */
__asm__(".section .reloc, \"a\"\n.long 0x1000, 12, 0\n.text");

static void install(Word image, Word *system) {
    Char order = ENTRY;
    Word *loaded, files, root, file;
    CALL(system[RUNTIME], SET_VARIABLE, u"Boot0099", &GLOBAL, PERSISTENT, sizeof OPTION, &OPTION);
    CALL(system[RUNTIME], SET_VARIABLE, u"BootOrder", &GLOBAL, PERSISTENT, sizeof order, &order);
    CALL(system[BOOT], HANDLE_PROTOCOL, image, &IMAGE, &loaded, 0, 0);
    CALL(system[BOOT], HANDLE_PROTOCOL, loaded[DEVICE], &FILES, &files, 0, 0);
    CALL(files, OPEN, files, &root, 0, 0, 0);
    CALL(root, OPEN, root, &file, u"\\EFI\\BOOT\\BOOTX64.EFI", READ_WRITE, 0);
    if (CALL(file, DELETE, file, 0, 0, 0, 0) == 0)
        CALL(system[CONSOLE], PRINT, system[CONSOLE], u"installer deleted\r\n", 0, 0, 0);
    CALL(system[RUNTIME], RESET, 0, 0, 0, 0, 0);
}

void __attribute__((ms_abi)) start(Word image, Word *system) {
    Char current = 0, boots = 0;
    Word size = sizeof current;
    CALL(system[RUNTIME], GET_VARIABLE, u"BootCurrent", &GLOBAL, 0, &size, &current);
    if (current != ENTRY)
        install(image, system);
    CALL(system[RUNTIME], GET_VARIABLE, u"Boots", &OURS, 0, &size, &boots);
    boots++;
    CALL(system[RUNTIME], SET_VARIABLE, u"Boots", &OURS, PERSISTENT, sizeof boots, &boots);
    Char line[] = u"boot number 0\r\n";
    line[12] += boots;
    CALL(system[CONSOLE], PRINT, system[CONSOLE], line, 0, 0, 0);
    CALL(system[BOOT], SET_WATCHDOG, 0, 0, 0, 0, 0);
    for (;;)
        __asm__("hlt");
}
