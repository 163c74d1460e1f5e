package example;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** A service whose metrics come from Spring Boot's actuator and Micrometer. */
@SpringBootApplication
@RestController
public class Service {
    public static void main(String[] arguments) {
        SpringApplication.run(Service.class, arguments);
    }

    @PostMapping("/run")
    ResponseEntity<Void> run(@RequestParam double seconds, @RequestParam String status) throws InterruptedException {
        Thread.sleep((long) (1000 * seconds));
        return ResponseEntity.status(Integer.parseInt(status)).build();
    }

    @GetMapping("/health")
    void health() {}
}
